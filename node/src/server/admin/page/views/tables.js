// The list of all tables, with the materialized views and the largest partitions.

import { ask, askAll, descending, merge, rowsOf } from "../api.js";
import { ofAllNodes } from "../panel.js";
import { age, bytes, count, duration, element, tableLink } from "../parts.js";
import { table } from "../table.js";
import { TABLE_STATS, byTable, oneCopy } from "./copies.js";

/** @typedef {import("../table.js").Column} Column */
/** @typedef {import("../api.js").NodeAnswer} NodeAnswer */
/** @typedef {import("../api.js").Row} Row */

/** @type {[string, () => Promise<any>]} */
export const MEASURE_NOW = ["Measure now", () => askAll("reports/table_stats?refresh=true")];

/** @type {(rows: number, row: Row) => string} */
export const rowCount = (rows, row) => `${row.is_estimate ? "≈ " : ""}${count(rows)}`;
/** A table has no files until its first flush. @type {(size: number, row: Row) => string} */
export const onDisk = (size, row) => (size === 0 && row.data_bytes > 0 ? "in commit log" : bytes(size));

/** @type {(nodes: NodeAnswer[], hostId?: string) => Promise<HTMLElement>} */
async function tablesTable(nodes, hostId) {
  const [groups, views] = await Promise.all([byTable(rowsOf(nodes)), ask("reports/materialized_views")]);
  const viewNames = new Set(views.rows.map((/** @type {Row} */ row) => `${row.keyspace_name}.${row.view_name}`));
  const rows = groups.map((group) => {
    const [all] = merge(group, { by: [], sum: ["disk_bytes", "reads", "writes"], max: ["largest_partition_bytes", "read_p99_us", "write_p99_us"] });
    return hostId ? all : { ...all, ...oneCopy(group) };
  });
  /** @type {Column[]} */
  const columns = [
    ["Table", (row) => element("span", {}, tableLink(row), viewNames.has(`${row.keyspace_name}.${row.table_name}`) ? " (view)" : ""), "name"],
    ["Rows", "rows", rowCount], ["Data", "data_bytes", bytes], ["Tombstones", "tombstones", count], ["Copies", "replicas", count],
    ["On disk", "disk_bytes", onDisk], ["Largest partition", "largest_partition_bytes", bytes],
    ["Reads", "reads", count], ["Read p99", "read_p99_us", duration], ["Writes", "writes", count], ["Write p99", "write_p99_us", duration],
    ["Measured", "at", age],
  ];
  return table(columns, descending(rows, (row) => row.data_bytes), "There are no tables yet.");
}

/** @type {(reported: Row[]) => HTMLElement} */
export function largestPartitions(reported) {
  const rows = merge(reported, { by: ["keyspace_name", "table_name", "partition_key", "partition_token"], max: ["data_bytes", "rows", "tombstones"] });
  /** @type {Column[]} */
  const columns = [
    ["Data", "data_bytes", bytes], ["Rows", "rows", count], ["Table", tableLink, "name"], ["Key", "partition_key", "code wide"],
    ["Tombstones", "tombstones", count], ["Measured", (row) => row.localTime(row.measured_at), age],
  ];
  return table(columns, descending(rows, (row) => row.data_bytes).slice(0, 20), "No partition has been measured yet.");
}

/** @type {(reason: string) => HTMLElement} */
export const waiting = (reason) => element("span", { className: "bad" }, `Waiting: ${reason}`);

/** The state of a materialized view, from each node's row for it. @type {(reported: Row[]) => HTMLElement|string} */
export function buildState(reported) {
  const current = reported.filter((row) => !row.isStale);
  if (!current.length) return "–";
  const failing = current.find((row) => row.last_error && (!row.is_built || row.is_check_pending));
  if (failing) return waiting(failing.waiting_for ?? failing.last_error);
  if (current.every((row) => row.is_built)) return current.some((row) => row.is_check_pending) ? "Built, being checked" : "Built";
  const awaited = current.find((row) => row.waiting_for)?.waiting_for;
  const done = Math.min(...current.map((row) => row.build_percent));
  return awaited && done === 100 ? waiting(awaited) : `Building, ${done}%`;
}

/** @type {(nodes: NodeAnswer[]) => HTMLElement} */
function materializedViews(nodes) {
  const groups = Map.groupBy(rowsOf(nodes).filter((row) => !row.isStale), (row) => `${row.keyspace_name}.${row.view_name}`);
  const rows = [...groups.values()].map((group) => ({ ...group[0], state: buildState(group) }));
  /** @type {Column[]} */
  const columns = [["View", (row) => tableLink({ ...row, table_name: row.view_name })], ["Base table", tableLink], ["State", "state", "text"]];
  return table(columns, rows, "There are no materialized views.");
}

export const tableList = ofAllNodes("Tables", TABLE_STATS, tablesTable, {
  note: "Rows, data and tombstones are those of one copy, and ≈ marks an estimate. On disk is all copies. Requests are counted since each node's start.",
  action: MEASURE_NOW,
  hasFilter: true,
});

export const tables = [
  tableList,
  ofAllNodes("Materialized views", "reports/materialized_views", materializedViews),
  ofAllNodes("Largest partitions", "reports/large_partitions", (nodes) => largestPartitions(rowsOf(nodes))),
];
