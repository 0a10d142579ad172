// Backups, and the work that the nodes do in the background.

import { ask, merge, rowsOf } from "../api.js";
import { ofAllNodes } from "../panel.js";
import { age, bytes, count, counted, duration, element, inSeconds, percent, reporterLink, tableLink } from "../parts.js";
import { table } from "../table.js";

/** @typedef {import("../table.js").Column} Column */
/** @typedef {import("../api.js").NodeAnswer} NodeAnswer */
/** @typedef {import("../panel.js").Panel} Panel */
/** @typedef {import("../api.js").Row} Row */

/** @type {(moment: string|null) => number|null} */
const parsed = (moment) => (moment ? Date.parse(moment.replace(" ", "T").replace(/\+0000$/, "Z")) : null);

/** The jobs that work, wait or have failed. The idle jobs are folded away. @type {(nodes: NodeAnswer[]) => HTMLElement} */
function jobs(nodes) {
  /** @type {Column[]} */
  const columns = [
    ["Job", "name"], ["Node", "node"], ["State", "state"], ["Progress", "progress", "text"], ["CPU time", "cpu_us", duration],
    ["Last error", "last_error", "code"], ["Failed", (row) => row.last_error_at && row.localTime(row.last_error_at), age],
  ];
  // Some jobs take a short step many times a second, and have no progress to tell.
  const isIdle = (/** @type {Row} */ row) => !row.last_error && (row.state === "idle" || (row.state === "running" && !row.progress));
  const rows = rowsOf(nodes);
  const idle = merge(rows.filter(isIdle).map((row) => ({ ...row, nodes: 1 })), { by: ["name", "state", "progress"], sum: ["cpu_us", "nodes"] });
  for (const row of idle) if (row.nodes > 1) row.node = `${row.nodes} nodes`;
  const summary = element("summary", {}, counted(new Set(idle.map((row) => row.name)).size, "idle or routine job"));
  const busy = table(columns, rows.filter((row) => !isIdle(row)), "No job has work in progress, and none has failed.");
  return element("div", {}, busy, element("details", {}, summary, table(columns.slice(0, 5), idle, "")));
}

/** @type {Panel[]} */
export const maintenance = [
  {
    title: "Snapshots and backups",
    load: async () => {
      /** @type {Column[]} */
      const columns = [
        ["Name", "name"], ["Taken", (row) => parsed(row.at), age], ["Size", "bytes", bytes], ["Tables", (row) => row.of?.join(", ") || "all", "code"],
        ["Backup location", "to", "code"], ["Nodes stored", (row) => (row.to ? row.stored.length : null), count],
      ];
      return [table(columns, (await ask("snapshots")).snapshots, "There are no snapshots.")];
    },
  },
  ofAllNodes("Restores", "restore", (nodes) => {
    const begun = nodes.filter(({ answer }) => answer && answer.state !== "none");
    const rows = begun.map(({ address, answer, error }) => ({ ...answer, ...answer.stage, address, isStale: Boolean(error) }));
    /** @type {Column[]} */
    const columns = [
      ["Coordinator", "address"], ["State", (row) => row.name ?? row.state], ["Tables", (row) => `${row.tables_done} of ${row.tables}`],
      ["Restored", "bytes", bytes], ["Done", (row) => row.stage && row.percent_done / 100, percent],
      ["Rate", "bytes_per_second", (rate) => `${bytes(rate)}/s`], ["Left", "seconds_left", inSeconds], ["Problem", (row) => row.error ?? row.retrying, "code"],
    ];
    return table(columns, rows, "Nothing is being restored.");
  }),
  ofAllNodes("Repair", "repair", (nodes) => {
    const rows = nodes.filter((node) => node.answer).map(({ address, answer, error }) => {
      /** @type {number[]} */
      const times = answer.ranges.map((/** @type {Row} */ range) => parsed(range.last_in_sync));
      const oldest = times.length && times.every(Boolean) ? times.reduce((a, b) => Math.min(a, b)) : null;
      const problem = answer.enabled ? answer.failures[0] : "anti_entropy_enabled is false";
      return { address, ...answer.comparisons, ranges: times.length, waiting: times.filter((time) => !time).length, oldest, problem, isStale: Boolean(error) };
    });
    /** @type {Column[]} */
    const columns = [
      ["Node", "address"], ["Ranges", "ranges", count], ["Not yet in sync", "waiting", count], ["All in sync", "oldest", age],
      ["Sessions", "ended", count], ["Failed", "failed", count], ["Problem", "problem", "code"],
    ];
    return table(columns, rows, "No node has answered.");
  }),
  ofAllNodes("Hints", "hints", (nodes) => {
    /** @type {Column[]} */
    const columns = [
      ["Stored on", reporterLink], ["For", "address"], ["Hints", "hints", count], ["Size", "size_bytes", bytes],
      ["Oldest", (row) => parsed(row.oldest), age], ["State", (row) => (row.delivering ? "being delivered" : "waiting")],
    ];
    return table(columns, rowsOf(nodes, "pending"), "No hints are waiting.");
  }, { size: "half" }),
  ofAllNodes("Streaming", "transfers", (nodes) => {
    /** @type {Column[]} */
    const columns = [
      ["To", reporterLink], ["Table", tableLink], ["Done", (row) => row.percent_done / 100, percent], ["Received", "bytes", bytes],
      ["Rate", "bytes_per_second", (rate) => `${bytes(rate)}/s`], ["Left", "seconds_left", inSeconds],
    ];
    return table(columns, rowsOf(nodes, "transfers"), "Nothing is being streamed.");
  }, { size: "half" }),
  ofAllNodes("Compactions", "reports/compactions", (nodes) => {
    /** @type {Column[]} */
    const columns = [
      ["Node", reporterLink], ["Running", "compactions_running", count], ["Pending", "pending_bytes", bytes], ["Written", "written_bytes", bytes],
      ["Writes stalled", "stalled_us", duration], ["Files by level", "files_by_level"],
    ];
    return table(columns, rowsOf(nodes), "No node has answered.");
  }),
  ofAllNodes("Background jobs", "reports/jobs", jobs),
];
