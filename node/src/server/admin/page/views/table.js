// The view of one table or materialized view.

import { ask, askAll, rowsOf } from "../api.js";
import { browseRows } from "../console/rows.js";
import { ofAllNodes } from "../panel.js";
import { age, bytes, count, duration, element, facts, percent, reporterLink, tableLink } from "../parts.js";
import { table } from "../table.js";
import { TABLE_STATS, byTable, oneCopy } from "./copies.js";
import { statements } from "./requests.js";
import { MEASURE_NOW, buildState, largestPartitions, onDisk, rowCount } from "./tables.js";

/** @typedef {import("../table.js").Column} Column */
/** @typedef {import("../api.js").NodeAnswer} NodeAnswer */
/** @typedef {import("../panel.js").Panel} Panel */
/** @typedef {import("../api.js").Row} Row */

/** @type {(keyspace: string, name: string) => Promise<any>} */
const schemaOf = (keyspace, name) => ask(`schema?${new URLSearchParams({ keyspace, table: name })}`);

/** @type {Column[]} */
const BY_NODE = [
  ["Node", reporterLink], ["Rows", "rows", rowCount], ["Measured", "at", age], ["Stores", "share", percent], ["Data", "data_bytes", bytes],
  ["On disk", "disk_bytes", onDisk], ["Hidden", "hidden_bytes", bytes], ["Partitions", "partitions", count], ["Tombstones", "tombstones", count], ["Deleted cells", "deleted_cells", count],
  ["Reads", "reads", count], ["Read p99", "read_p99_us", duration], ["Writes", "writes", count], ["Write p99", "write_p99_us", duration],
];

/** @type {(reported: Row[]) => Promise<HTMLElement>} */
async function onEachNode(reported) {
  const [nodes = []] = await byTable(reported);
  const copy = oneCopy(nodes);
  const total = copy.rows === null ? "" : element("p", {}, "Rows in one copy: ", element("b", {}, rowCount(copy.rows, copy)));
  return element("div", {}, total, table(BY_NODE, nodes.map((row) => ({ ...row, isStale: row.isStale || row.lags })), "No node has this table."));
}

/** @type {Column[]} */
const STORAGE = [
  ["Node", reporterLink], ["Compression ratio", "compression_ratio", String], ["Time windows", "windows", count],
  ["Expired data", "expired_bytes", bytes], ["It waits for", "expired_waits_for"], ["No windows because", "no_windows_because"],
];

/** The schema of a table or of a materialized view. @type {(keyspace: string, name: string) => ReturnType<Panel["load"]>} */
async function definition(keyspace, name) {
  const schema = await schemaOf(keyspace, name);
  const { base_table: base, views, replication } = schema;
  const builds = base || views.length ? rowsOf(await askAll("reports/materialized_views")) : [];
  const stateOf = (/** @type {string} */ view) => buildState(builds.filter((row) => row.keyspace_name === keyspace && row.view_name === view));
  const listed = views.map((/** @type {string} */ view) => element("div", {}, tableLink({ keyspace, table: view }), " (", stateOf(view), ")"));
  /** @type {[string, Node|string][]} */
  const related = base ? [["Base table", tableLink({ keyspace, table: base })], ["State", stateOf(name)]] : [
    ["Views", listed.length ? element("div", {}, ...listed) : "none"],
    ["Change stream", schema.cdc ? element("a", { href: "#streams" }, "on (cdc = true)") : "off"],
  ];
  const factors = Object.entries(replication).filter(([option]) => option !== "class");
  const replicas = factors.map(([where, factor]) => (where === "replication_factor" ? factor : `${factor} in ${where}`));
  const content = element("div", {}, element("pre", {}, schema.statements.join("\n\n")), facts([["Replicas", replicas.join(", ")], ...related]));
  return [content, [], `${base ? "Materialized view" : "Table"} ${keyspace}.${name}`];
}

/** @type {(keyspace: string, name: string, openConsole: (statement: string) => void) => Panel[]} */
export function tableView(keyspace, name, openConsole) {
  const own = (/** @type {NodeAnswer[]} */ nodes) => rowsOf(nodes).filter((row) => row.keyspace_name === keyspace && row.table_name === name);
  return [
    { title: `${keyspace}.${name}`, note: "Options at their default are left out.", load: () => definition(keyspace, name) },
    { title: "Rows", loadsOnce: true, load: async () => [await browseRows((await schemaOf(keyspace, name)).cql, openConsole)] },
    ofAllNodes("On each node", TABLE_STATS, (nodes) => onEachNode(own(nodes)), {
      note: "Grey figures are older than the others, and may lack recent writes. Reads and writes count on the node that coordinates them. Hidden is the further disk space for Paxos, locks and request ids, without the decisions of transactions.",
      action: MEASURE_NOW,
    }),
    ofAllNodes("Compression and expiry", "reports/table_storage", (nodes) => table(STORAGE, own(nodes), "No node has this table."), {
      note: "The ratio is the size on disk divided by the data, which includes unflushed rows.",
    }),
    ofAllNodes("Largest partitions", "reports/large_partitions", (nodes) => largestPartitions(own(nodes))),
    ofAllNodes("Statements", "reports/statements", (nodes) => statements(own(nodes))),
  ];
}
