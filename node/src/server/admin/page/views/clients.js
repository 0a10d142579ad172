// The roles and the connections that use the cluster.

import { descending, merge, rowsOf } from "../api.js";
import { ofAllNodes } from "../panel.js";
import { age, bytes, count, duration, reporterLink } from "../parts.js";
import { table } from "../table.js";

/** @typedef {import("../table.js").Column} Column */
/** @typedef {import("../api.js").Row} Row */

/** @type {(row: Row) => string|null} */
export const client = (row) => row.address && `${row.address}:${row.port}`;

export const clients = [
  ofAllNodes("Roles", "reports/role_stats", (nodes) => {
    const sum = ["work_us_per_second", "requests_per_second", "errors", "refused_by_rate", "refused_by_partition", "refused_by_overload"];
    const rows = merge(rowsOf(nodes), { by: ["role"], sum, max: ["p50_us", "p99_us", "wait_us"] });
    /** @type {Column[]} */
    const columns = [
      ["Role", "role"], ["Service level", "service_level"], ["Shares", "shares", count], ["Work per second", "work_us_per_second", duration],
      ["Requests per second", "requests_per_second", count], ["p50", "p50_us", duration], ["p99", "p99_us", duration], ["Wait", "wait_us", duration],
      ["Errors", "errors", count], ["Role limit", "refused_by_rate", count], ["Partition limit", "refused_by_partition", count],
      ["Overload", "refused_by_overload", count],
    ];
    return table(columns, descending(rows, (row) => row.work_us_per_second), "No role has sent a request.");
  }, { note: "Work is estimated CPU time. Times are of the slowest node. The last three columns count refused requests since each node's start." }),
  ofAllNodes("Clients", "reports/clients", (nodes) => {
    /** @type {Column[]} */
    const columns = [
      ["Client", client], ["Role", "username"], ["Driver", (row) => row.driver_name && `${row.driver_name} ${row.driver_version ?? ""}`],
      ["Per second", "requests_per_second", count], ["Requests", "request_count", count], ["In flight", "requests_in_flight", count],
      ["Received", "sent_bytes", bytes], ["Transport", "transport"], ["Node", reporterLink], ["Connected", (row) => row.localTime(row.connected_at), age],
    ];
    return table(columns, descending(rowsOf(nodes), (row) => row.requests_per_second || row.request_count / 1e15), "No client is connected.");
  }, { note: "One row for each connection. The rate is that of the last 5 to 10 seconds." }),
];
