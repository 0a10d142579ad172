// The list of events: changes of schema and membership, starts of nodes, and the beginning and end of each problem.

import { ask, askAll, rowsOf } from "../api.js";
import { age, element } from "../parts.js";
import { table } from "../table.js";

/** @typedef {import("../table.js").Column} Column */
/** @typedef {import("../api.js").Row} Row */

const EVENTS_MAX = 200;

/** The entries of the epoch log, with addresses in the place of host ids. Single steps of streaming are left out. @type {(log: {entries: Row[], nodes: Row[]}) => Row[]} */
function changesOf({ entries, nodes }) {
  return entries.filter(({ kind }) => !kind.startsWith("ranges-")).map(({ proposed_at_ms: at, kind, summary }) => {
    const node = nodes.find(({ host_id: hostId }) => summary.includes(hostId));
    const text = node ? summary.replace(` at ${node.address}`, "").replace(node.host_id, `Node ${node.address}`) : summary;
    return { at, hostId: node?.host_id, kind: kind === "deciders" ? "voters" : kind, text };
  });
}

/** @type {import("../panel.js").Panel} */
export const events = {
  title: "Events",
  note: "Nodes look for problems every five seconds, and forget them when they restart.",
  /** @param {string} [hostId] Shows only the events of this node. */
  load: async (hostId) => {
    const [own, log, nodes, infos] = await Promise.all([ask("info"), ask(`log?entries=${EVENTS_MAX}`), askAll("events"), askAll("info")]);
    // Every node sees the problems of the cluster. The list shows them as the node that serves this page has seen them.
    const problems = rowsOf(nodes).filter((row) => row.is_own || row.hostId === own.host_id).map((row) => ({
      at: row.localTime(row.at),
      hostId: row.host_id,
      kind: element("span", { className: row.has_ended ? "good" : "bad" }, row.has_ended ? "problem ended" : "problem began"),
      text: row.has_ended ? row.summary : `${row.summary}. ${row.detail}`,
    }));
    const starts = infos.filter((node) => node.answer).map(({ hostId, address, answer, at }) => (
      { at: at - answer.uptime_seconds * 1000, hostId, kind: "start", text: `Node ${address} started, with version ${answer.version}` }));
    const changes = changesOf(log);
    /** @type {Row[]} */
    const rows = [...starts, ...changes, ...problems].filter((row) => !hostId || row.hostId === hostId);
    /** @type {Column[]} */
    const columns = [["When", "at", age], ["Kind", "kind", "name"], ["Event", "text", "text"]];
    return [table(columns, rows.reverse().sort((a, b) => b.at - a.at).slice(0, EVENTS_MAX), "Nothing has happened yet."), nodes];
  },
};
