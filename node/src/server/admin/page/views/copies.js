// Turns what each node has measured of a table into the figures of one copy.

import { ask } from "../api.js";

/** @typedef {import("../api.js").Row} Row */

/** Small tables are measured again for each request, so their figures are current on all nodes. */
export const TABLE_STATS = "reports/table_stats?refresh=small";
/** A measurement lags if another node's is newer by more than this. */
const LAG_MS = 2000;
/** The shares of the ring are rounded. */
const WHOLE_SHARE = 1 - 1e-9;
const COUNTS = ["rows", "data_bytes", "tombstones"];

/**
 * Adds to each node's row of `table_stats`: the `share` of the table that the node stores, the `replicas` of the table, the time `at`
 * which it was measured, and whether that measurement `lags`. Returns the rows of each table.
 * @param {Row[]} reported
 * @returns {Promise<Row[][]>}
 */
export async function byTable(reported) {
  /** @type {{keyspaces: Record<string, Record<string, number>>}} */
  const { keyspaces } = await ask("ownership/keyspaces");
  return [...Map.groupBy(reported, (row) => `${row.keyspace_name}.${row.table_name}`).values()].map((group) => {
    const shares = keyspaces[group[0].keyspace_name] ?? {};
    const replicas = Math.round(Object.values(shares).reduce((sum, share) => sum + share, 0));
    const rows = group.map((row) => ({ ...row, replicas, share: shares[row.hostId] ?? 0, at: row.measured_at && row.localTime(row.measured_at) }));
    const newest = Math.max(...rows.map((row) => row.at ?? 0));
    return rows.map((row) => ({ ...row, lags: row.at < newest - LAG_MS }));
  });
}

/**
 * The rows, bytes and tombstones of one copy of a table. They are null if nothing is known.
 * @param {Row[]} nodes The rows of one table, from `byTable`.
 * @returns {Row}
 */
export function oneCopy(nodes) {
  const measured = nodes.filter((row) => row.at && row.share > 0);
  const running = measured.filter((row) => !row.isStale);
  const known = running.length ? running : measured;
  // A node that stores the whole table has the answer. A replica has fewer rows if it is catching up, or was measured before an import.
  const [whole] = known.filter((row) => row.share > WHOLE_SHARE).sort((a, b) => b.rows - a.rows || b.at - a.at);
  const hasRows = known.some((row) => row.rows > 0);
  const used = whole ? [whole] : known.filter((row) => !(hasRows && row.lags && row.rows === 0));
  const sum = (/** @type {string} */ field) => used.reduce((total, row) => total + row[field], 0);
  const isComplete = Boolean(whole) || (used.length > 0 && sum("share") > used[0].replicas * WHOLE_SHARE);
  // The rows of a small table may all be on the nodes that are missing.
  const isKnown = isComplete || sum("rows") > 0;
  return {
    ...Object.fromEntries(COUNTS.map((field) => [field, isKnown ? Math.ceil(sum(field) / sum("share") - 1e-3) || 0 : null])),
    is_estimate: !isComplete || used.some((row) => row.is_estimate || row.lags) || (!whole && sum("rows") % used[0].replicas > 0),
    at: used.length ? Math.min(...used.map((row) => row.at)) : null,
  };
}
