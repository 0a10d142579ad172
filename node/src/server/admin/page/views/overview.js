// The overview: the ring, the nodes, and the last hour's requests and resources.

import { ask, askAll, merge, rowsOf } from "../api.js";
import { colour, inNodeColour, lines, ring } from "../charts.js";
import { inSteps, missingPast } from "../history.js";
import { ofAllNodes } from "../panel.js";
import { bytes, count, duration, element, inSeconds, nodeLink, percent } from "../parts.js";
import { table } from "../table.js";
import { cpuPercent, resources, roundTrips } from "./resources.js";

/** @typedef {import("../table.js").Column} Column */
/** @typedef {import("../panel.js").Panel} Panel */
/** @typedef {import("../api.js").Row} Row */

/** @type {Record<string, string>} */
const STATES = { N: "normal", J: "joining", L: "leaving", X: "given up" };
const RATES = ["reads_per_second", "writes_per_second", "errors_per_second"];
const LATENCIES = ["read_p99_us", "write_p99_us"];

/** @type {(node: Row) => HTMLElement} */
export function state(node) {
  const isUp = node.state.startsWith("U");
  const text = `${isUp ? "Up" : "Down"}, ${node.disk_full ? "disk full" : STATES[node.state[1]]}`;
  return element("span", { className: isUp && !node.disk_full ? "good" : "bad" }, text);
}

/** The address, after the node's colour in the ring and the charts. @type {(row: Row) => HTMLElement} */
function address(row) {
  const dot = inNodeColour(element("span", {}, row.state.startsWith("U") ? "● " : "○ "), row.index);
  return element("span", { title: row.host_id }, dot, nodeLink(row.host_id, row.address));
}

/** @type {Panel["load"]} */
async function nodesPanel() {
  const [status, nodes, usage] = await Promise.all([ask("status"), askAll("info"), askAll("resources")]);
  const rows = status.nodes.map((/** @type {Row} */ node, /** @type {number} */ index) => {
    const known = nodes.find((other) => other.hostId === node.host_id);
    const sample = usage.find((other) => other.hostId === node.host_id && !other.error)?.answer.rows.at(-1);
    const uptime = known?.error ? null : known?.answer.uptime_seconds;
    return { ...sample, ...known?.answer, ...node, index, uptime, isStale: Boolean(known?.error) };
  });
  /** @type {Column[]} */
  const columns = [
    ["Address", address], ["State", state], ["CPU", "cpu_cores", cpuPercent], ["Memory", "memory_bytes", bytes], ["Data", "load_bytes", bytes],
    ["Free disk", "disk_free_bytes", bytes], ["Owns", "datacenter_share", percent], ["Uptime", "uptime", inSeconds],
    ["Datacenter, rack", (row) => `${row.datacenter}, ${row.rack}`],
  ];
  return [table(columns, rows, `This node belongs to no cluster yet: ${status.waiting_for}`), nodes];
}

export const requestCharts = [
  ofAllNodes("Requests per second", "reports/request_history", async (nodes) => {
    const steps = inSteps(nodes, { mean: RATES });
    const incomplete = missingPast(nodes, steps, rowsOf(await askAll("events")));
    /** @type {import("../charts.js").Series[]} */
    const series = [["reads", RATES[0], colour(0)], ["writes", RATES[1], colour(1)], ["errors", RATES[2], "bad"]];
    return lines(merge(steps, { by: ["time"], sum: RATES }), series, count, { incomplete });
  }, { size: "half", note: "All nodes together, over 10 seconds." }),
  ofAllNodes("Latency, 99th percentile", "reports/request_history", (nodes) => {
    const rows = merge(inSteps(nodes, { max: LATENCIES }), { by: ["time"], max: LATENCIES });
    return lines(rows, [["reads", LATENCIES[0], colour(0)], ["writes", LATENCIES[1], colour(1)]], duration);
  }, { size: "half", note: "Of the slowest node." }),
];

/** @type {Panel[]} */
export const overview = [
  { title: "Ring", size: "quarter", load: async () => [ring((await ask("ring")).nodes)] },
  { title: "Nodes", size: "three-quarters", note: "Owns is the share of the datacenter's ring.", load: nodesPanel },
  ...requestCharts,
  ...resources,
  roundTrips,
];
