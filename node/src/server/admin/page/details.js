// The views of one node and of one table.

import { ask, askAll, rowsOf } from "./api.js";
import { events } from "./events.js";
import { ofAllNodes } from "./panel.js";
import { age, bytes, count, duration, element, facts, inSeconds, nodeLink, percent, table, tableLink } from "./parts.js";
import { VIEWS, buildState, largestPartitions, state, statements } from "./views.js";

/** @typedef {import("./panel.js").Panel} Panel */

/** The panels of other views that the view of a node repeats, with only that node's figures. */
const NODE_PANELS = ["Requests per second", "Latency, 99th percentile", "Tables", "Hints", "Streaming", "Compactions", "Clients"];

/** @type {(hostId: string) => ReturnType<Panel["load"]>} */
async function nodeFacts(hostId) {
  const [status, nodes] = await Promise.all([ask("status"), askAll("info")]);
  const member = status.nodes.find((node) => node.host_id === hostId);
  if (!member) throw new Error("The cluster has no such node. It may have left.");
  const info = nodes.find((node) => node.hostId === hostId)?.answer;
  const reported = info ? [
    ["Version", info.version], ["Uptime", inSeconds(info.uptime_seconds)], ["Load", bytes(info.load_bytes)], ["Free disk", bytes(info.disk_free_bytes)],
    ["Memtables", bytes(info.memtable_bytes)], ["Block cache", `${bytes(info.block_cache_bytes)} of ${bytes(info.block_cache_limit_bytes)}`],
  ] : [];
  return [facts([
    ["Address", element("b", {}, member.address)], ["State", state(member)], ["Datacenter, rack", `${member.datacenter}, ${member.rack}`], ["Host id", hostId],
    ["Owns", `${percent(member.datacenter_share)} of the datacenter's ring`], ...reported,
  ])];
}

/** @type {(hostId: string) => Panel[]} */
export function nodeView(hostId) {
  const all = Object.values(VIEWS).flat();
  const narrowed = (panel) => ({ title: panel.title, size: panel.size, load: () => panel.load(hostId) });
  const repeated = NODE_PANELS.map((title) => all.find((panel) => panel.title === title));
  return [{ title: "Node", size: "half", load: () => nodeFacts(hostId) }, ...[{ ...events, size: "half" }, ...repeated].map(narrowed)];
}

const BY_NODE = [
  ["Node", (row) => nodeLink(row.hostId, row.node)], ["Data", "data_bytes", bytes], ["On disk", "disk_bytes", bytes], ["Partitions", "partitions", count],
  ["Rows", "rows", count], ["Tombstones", "tombstones", count], ["Deleted cells", "deleted_cells", count], ["Reads", "reads", count],
  ["Read p99", "read_p99_us", duration], ["Writes", "writes", count], ["Write p99", "write_p99_us", duration],
  ["Measured", (row) => row.measured_at && row.localTime(row.measured_at), age],
];

const STORAGE = [
  ["Node", (row) => nodeLink(row.hostId, row.node)], ["Compression ratio", "compression_ratio", String], ["Time windows", "windows", count],
  ["Expired data", "expired_bytes", bytes], ["It waits for", "expired_waits_for"],
];

/** The schema of a table or of a materialized view. @type {(keyspace: string, name: string) => ReturnType<Panel["load"]>} */
async function definition(keyspace, name) {
  const schema = await ask(`schema?${new URLSearchParams({ keyspace, table: name })}`);
  const { base_table: base, views, replication: { class: _, ...factors } } = schema;
  const builds = base || views.length ? rowsOf(await askAll("reports/materialized_views")) : [];
  const stateOf = (view) => buildState(builds.filter((row) => row.keyspace_name === keyspace && row.view_name === view));
  const listed = views.map((view) => element("div", {}, tableLink({ keyspace, table: view }), " (", stateOf(view), ")"));
  const related = base ? [["Base table", tableLink({ keyspace, table: base })], ["State", stateOf(name)]] : [
    ["Views", listed.length ? element("div", {}, ...listed) : "none"],
    ["Change stream", schema.cdc ? element("a", { href: "#streams" }, "on (cdc = true)") : "off"],
  ];
  const replicas = Object.entries(factors).map(([where, factor]) => (where === "replication_factor" ? factor : `${factor} in ${where}`));
  const content = element("div", {}, element("pre", {}, schema.statements.join("\n\n")), facts([["Replicas", replicas.join(", ")], ...related]));
  return [content, [], `${base ? "Materialized view" : "Table"} ${keyspace}.${name}`];
}

/** @type {(keyspace: string, name: string) => Panel[]} */
export function tableView(keyspace, name) {
  const own = (nodes) => rowsOf(nodes).filter((row) => row.keyspace_name === keyspace && row.table_name === name);
  return [
    { title: `${keyspace}.${name}`, note: "Options at their default are left out.", load: () => definition(keyspace, name) },
    ofAllNodes("On each node", "reports/table_stats", (nodes) => table(BY_NODE, own(nodes), "No node has this table."), {
      note: "Reads and writes count on the node that coordinates them.",
      action: ["Measure now", () => askAll("reports/table_stats?refresh=true")],
    }),
    ofAllNodes("Compression and expiry", "reports/table_storage", (nodes) => table(STORAGE, own(nodes), "No node has this table."), {
      note: "The ratio is the size on disk divided by the data, which includes unflushed rows.",
    }),
    ofAllNodes("Largest partitions", "reports/large_partitions", (nodes) => largestPartitions(own(nodes))),
    ofAllNodes("Statements", "reports/statements", (nodes) => statements(own(nodes))),
  ];
}
