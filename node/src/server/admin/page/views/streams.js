// Change streams and their consumers.

import { ask, merge, rowsOf } from "../api.js";
import { ofAllNodes } from "../panel.js";
import { age, bytes, count, inSeconds, tableLink } from "../parts.js";
import { table } from "../table.js";
import { waiting } from "./tables.js";

/** @typedef {import("../table.js").Column} Column */

/** @type {(seconds: number) => string} */
const orNone = (seconds) => (seconds ? inSeconds(seconds) : "none");

export const streams = [
  ofAllNodes("Change streams", "reports/streams", async (nodes) => {
    const awaited = (await ask("status")).background_waits_for;
    const notStarted = () => (awaited ? waiting(awaited) : "Starting");
    const reported = rowsOf(nodes).map((row) => ({ ...row, until: row.complete_until && row.localTime(row.complete_until) }));
    const rows = merge(reported, { by: ["keyspace_name", "table_name"], max: ["changes", "until", "outbox_bytes", "outbox_age_seconds", "refuses_writes"] });
    /** @type {Column[]} */
    const columns = [
      ["Table", tableLink], ["State", (row) => (row.until ? "Started" : notStarted())],
      ["Shards", "shards", count], ["Changes", "changes", count], ["Complete until", "until", age],
      ["Retention", "retention_seconds", inSeconds], ["Largest outbox", "outbox_bytes", bytes], ["Oldest entry", "outbox_age_seconds", orNone],
      ["Writes", (row) => (row.refuses_writes ? "refused" : "accepted")],
    ];
    return table(columns, rows, "No table has cdc = true.");
  }),
  ofAllNodes("Consumer groups", "reports/stream_groups", (nodes) => {
    const rows = merge(rowsOf(nodes), { by: ["keyspace_name", "table_name", "group_name"] });
    /** @type {Column[]} */
    const columns = [
      ["Table", tableLink], ["Group", "group_name", "code"], ["Consumers", "consumers", count], ["Changes behind", "changes_behind", count],
      ["Lag", "lag_seconds", orNone], ["Retention left", "retention_left_seconds", inSeconds], ["Shards in initial scan", "shards_scanning", count],
    ];
    return table(columns, rows, "There are no consumer groups.");
  }, { note: "A group that has no retention left gets an error." }),
];
