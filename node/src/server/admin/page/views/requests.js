// The partitions and statements that cost the most.

import { descending, merge, rowsOf } from "../api.js";
import { ofAllNodes } from "../panel.js";
import { age, count, duration, reporterLink, tableLink } from "../parts.js";
import { table } from "../table.js";
import { client } from "./clients.js";

/** @typedef {import("../table.js").Column} Column */
/** @typedef {import("../api.js").Row} Row */

/** These columns come last, so that a narrow screen shows the figures. @type {Column[]} */
const PARTITION = [["Table", tableLink, "name"], ["Key", (row) => row.partition_key ?? `token ${row.partition_token}`, "code wide"]];

/** @type {(reported: Row[]) => HTMLElement} */
export function statements(reported) {
  const rows = merge(reported, { by: ["fingerprint"], sum: ["executions", "errors", "rows", "total_us"], max: ["max_us"] });
  /** @type {Column[]} */
  const columns = [
    ["Statement", "statement", "code"], ["Total time", "total_us", duration], ["Executions", "executions", count],
    ["Mean", (row) => Math.round(row.total_us / row.executions), duration], ["Longest", "max_us", duration], ["Rows", "rows", count], ["Errors", "errors", count],
  ];
  return table(columns, descending(rows, (row) => row.total_us).slice(0, 50), "No statement has run yet.");
}

export const requests = [
  ofAllNodes("Hot partitions", "reports/hot_partitions", (nodes) => {
    const rows = merge(rowsOf(nodes), { by: ["kind", "keyspace_name", "table_name", "partition_key", "partition_token"], sum: ["per_second"] });
    /** @type {Column[]} */
    const columns = [["Per second", "per_second", count], ["Kind", "kind"], ...PARTITION];
    return table(columns, descending(rows, (row) => row.per_second).slice(0, 10), "No partition stands out.");
  }, { note: "Estimated from a sample of the last minute's requests." }),
  ofAllNodes("Contended partitions", "reports/contended_partitions", (nodes) => {
    const rows = merge(rowsOf(nodes), { by: ["keyspace_name", "table_name", "partition_key", "partition_token"], sum: ["waits", "abandoned_locks"] });
    /** @type {Column[]} */
    const columns = [["Waits", "waits", count], ["Abandoned locks", "abandoned_locks", count], ...PARTITION];
    return table(columns, descending(rows, (row) => row.waits).slice(0, 10), "No transaction has waited in the last five minutes.");
  }, { note: "Where transactions wait for each other. A lock is abandoned if its coordinator has not removed it in time." }),
  ofAllNodes("Slow requests", "reports/slow_requests?last=20", (nodes) => {
    const ended = (/** @type {Row} */ row) => row.localTime(row.ended_at);
    /** @type {Column[]} */
    const columns = [
      ["Statement", "statement", "code"], ["Duration", "duration_us", duration], ["Outcome", "outcome"], ["Consistency", "consistency"],
      ["Client", client], ["Role", "username"], ["Coordinator", reporterLink], ["Ended", ended, age],
    ];
    return table(columns, descending(rowsOf(nodes), ended).slice(0, 20), "No request has taken longer than slow_query_log_timeout.");
  }),
  ofAllNodes("Statements", "reports/statements", (nodes) => statements(rowsOf(nodes)), { note: "The 50 that have taken the most time since each node's start." }),
];
