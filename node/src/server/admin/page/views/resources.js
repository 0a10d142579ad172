// The CPU, memory and disk of each node over the last hour, and the latency between the nodes.

import { ask } from "../api.js";
import { lines } from "../charts.js";
import { inSteps } from "../history.js";
import { ofAllNodes } from "../panel.js";
import { bytes, counted, duration, element, nodeLink, note } from "../parts.js";
import { table } from "../table.js";

/** @typedef {import("../table.js").Column} Column */
/** @typedef {import("../api.js").NodeAnswer} NodeAnswer */
/** @typedef {import("../panel.js").Panel} Panel */
/** @typedef {import("../api.js").Row} Row */

/** @type {(cores: number) => string} */
export const cpuPercent = (cores) => `${(100 * cores).toFixed(cores > 0 && cores < 0.1 ? 1 : 0)}%`;

/**
 * A chart with one line for each node.
 * @param {NodeAnswer[]} nodes
 * @param {string} field
 * @param {(value: number) => string} format
 * @param {number} [scale] Multiplies the values, so that the axis can end at a round whole number.
 * @returns {Promise<HTMLElement>}
 */
async function byNode(nodes, field, format, scale = 1) {
  const members = (await ask("status")).nodes.map((/** @type {Row} */ node) => node.host_id);
  const steps = Map.groupBy(inSteps(nodes, { mean: [field] }), (row) => row.time);
  const rows = [...steps].map(([time, group]) => ({ time, ...Object.fromEntries(group.map((row) => [row.hostId, scale * row[field]])) }));
  const known = nodes.filter((node) => node.answer);
  if (!known.length) return note("There are no figures.");
  return lines(rows, known.map(({ address, hostId }) => [address, hostId, members.indexOf(hostId)]), format, { panels: 3 });
}

/** The distinct values of a field of the nodes' answers, in ascending order. @type {(nodes: NodeAnswer[], field: string) => number[]} */
const distinct = (nodes, field) => [...new Set(nodes.map((node) => node.answer?.[field]).filter(Boolean))].sort((a, b) => a - b);

/** @type {(chart: HTMLElement, remark: string) => HTMLElement} */
const withRemark = (chart, remark) => element("div", {}, chart, note(remark));

export const resources = [
  ofAllNodes("CPU", "resources", async (nodes) => {
    const cores = distinct(nodes, "cores").map((number) => counted(number, "core")).join(" or ");
    const chart = await byNode(nodes, "cpu_cores", (value) => cpuPercent(value / 100), 100);
    return withRemark(chart, cores && `100% is one core. A node has ${cores}.`);
  }, { size: "third" }),
  ofAllNodes("Memory", "resources", async (nodes) => {
    const limits = distinct(nodes, "memory_limit_bytes").map(bytes).join(" or ");
    return withRemark(await byNode(nodes, "memory_bytes", bytes), `Resident memory.${limits && ` The memory_limit is ${limits}.`}`);
  }, { size: "third" }),
  ofAllNodes("Data", "resources", (nodes) => byNode(nodes, "load_bytes", bytes), { size: "third", note: "Data files, and rows that are not flushed yet." }),
  ofAllNodes("Free disk", "resources", (nodes) => byNode(nodes, "disk_free_bytes", bytes), { size: "third" }),
];

export const roundTrips = ofAllNodes("Latency between nodes", "resources", async (nodes) => {
  /** @type {Row[]} */
  const members = (await ask("status")).nodes;
  /** @type {(member: Row) => Column} */
  const column = (member) => {
    const isUp = member.state.startsWith("U");
    /** @type {(row: Row) => number|undefined} */
    const roundTrip = (row) => row.answer.peers.find((/** @type {Row} */ peer) => peer.host_id === member.host_id)?.round_trip_us;
    return isUp ? [`To ${member.address}`, roundTrip, duration] : [`To ${member.address}`, () => "down", "number bad"];
  };
  const rows = nodes.filter((node) => !node.error);
  if (members.length < 2) return note("The cluster has only one node.");
  return table([["From", (row) => nodeLink(row.hostId, row.address)], ...members.map(column)], rows, "There are no figures.");
}, { size: "two-thirds", note: "The round trip time that each connection measures. It rises if the network is slow, or if a node lacks CPU." });
