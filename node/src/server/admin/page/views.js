// The views of the page. Each has panels, and each panel loads its own figures.

import { ask, askAll, merge, rowsOf } from "./api.js";
import { colour, inNodeColour, lines, ring } from "./charts.js";
import { ofAllNodes } from "./panel.js";
import { age, bytes, count, duration, element, inSeconds, nodeLink, percent, table, tableLink } from "./parts.js";

/** @typedef {import("./panel.js").Panel} Panel */

const STATES = { N: "normal", J: "joining", L: "leaving", X: "given up" };
/** The samples of all nodes are merged in steps of this length. */
const STEP_MS = 10000;

const ofNode = (row) => nodeLink(row.hostId, row.node);
const client = (row) => row.address && `${row.address}:${row.port}`;
const descending = (rows, value) => rows.sort((a, b) => value(b) - value(a));

/** @type {(node: {state: string, disk_full: boolean}) => HTMLElement} */
export function state(node) {
  const isUp = node.state.startsWith("U");
  const text = `${isUp ? "Up" : "Down"}, ${node.disk_full ? "disk full" : STATES[node.state[1]]}`;
  return element("span", { className: isUp && !node.disk_full ? "good" : "bad" }, text);
}

/** @type {Panel["load"]} */
async function nodesPanel() {
  const [status, nodes] = await Promise.all([ask("status"), askAll("info")]);
  const rows = status.nodes.map((node, index) => {
    const known = nodes.find((other) => other.hostId === node.host_id);
    return { ...known?.answer, ...node, index, at: known?.at, isStale: Boolean(known?.error) };
  });
  const address = (row) => element("span", { title: row.host_id }, inNodeColour(element("span", {}, "● "), row.index), nodeLink(row.host_id, row.address));
  const columns = [
    ["Address", address], ["State", state], ["Datacenter", "datacenter"], ["Rack", "rack"], ["Load", "load_bytes", bytes],
    ["Owns", "datacenter_share", percent], ["Free disk", "disk_free_bytes", bytes],
    ["Uptime", "uptime_seconds", inSeconds], ["As of", "at", age],
  ];
  return [table(columns, rows, `This node belongs to no cluster yet: ${status.waiting_for}`), nodes];
}

const RATES = ["reads_per_second", "writes_per_second", "errors_per_second"];
const LATENCIES = ["read_p99_us", "write_p99_us"];

/** Sums the nodes' rates and takes their highest latency, for each step that all running nodes have finished. */
function history(nodes) {
  const samples = rowsOf(nodes).map((row) => ({ ...row, samples: 1, time: Math.floor(row.localTime(row.measured_at) / STEP_MS) * STEP_MS }));
  const ofNodes = merge(samples, { by: ["node", "time"], sum: [...RATES, "samples"], max: LATENCIES });
  for (const row of ofNodes) for (const rate of RATES) row[rate] /= row.samples;
  const steps = merge(ofNodes, { by: ["time"], sum: RATES, max: LATENCIES });
  return steps.filter((row) => row.time + STEP_MS / 2 < Date.now()).sort((a, b) => a.time - b.time);
}

const overview = [
  { title: "Ring", size: "third", load: async () => [ring((await ask("ring")).nodes)] },
  { title: "Nodes", size: "two-thirds", note: "Owns is the share of the datacenter's ring.", load: nodesPanel },
  ofAllNodes("Requests per second", "reports/request_history", (nodes) => {
    const series = [["reads", RATES[0], colour(0)], ["writes", RATES[1], colour(1)], ["errors", RATES[2], "bad"]];
    return lines(history(nodes), series, count);
  }, { size: "half", note: "All nodes together, over 10 seconds." }),
  ofAllNodes("Latency, 99th percentile", "reports/request_history", (nodes) => {
    return lines(history(nodes), [["reads", LATENCIES[0], colour(0)], ["writes", LATENCIES[1], colour(1)]], duration);
  }, { size: "half", note: "Of the slowest node." }),
];

/** @type {(nodes: import("./api.js").NodeAnswer[]) => Promise<HTMLElement>} */
async function tablesTable(nodes) {
  const views = new Set((await ask("reports/materialized_views")).rows.map((row) => `${row.keyspace_name}.${row.view_name}`));
  const remarks = (row) => [views.has(`${row.keyspace_name}.${row.table_name}`) ? " (view)" : "", row.is_estimate ? " (estimated)" : ""];
  const measured = rowsOf(nodes).map((row) => ({ ...row, at: row.measured_at && row.localTime(row.measured_at) }));
  const rows = merge(measured, {
    by: ["keyspace_name", "table_name"],
    sum: ["data_bytes", "disk_bytes", "rows", "tombstones", "reads", "writes"],
    max: ["largest_partition_bytes", "is_estimate", ...LATENCIES],
    min: ["at"],
  });
  const columns = [
    ["Table", (row) => element("span", {}, tableLink(row), ...remarks(row))], ["Data", "data_bytes", bytes], ["On disk", "disk_bytes", bytes],
    ["Rows", "rows", count], ["Tombstones", "tombstones", count], ["Largest partition", "largest_partition_bytes", bytes],
    ["Reads", "reads", count], ["Read p99", "read_p99_us", duration], ["Writes", "writes", count], ["Write p99", "write_p99_us", duration],
    ["Measured", "at", age],
  ];
  return table(columns, descending(rows, (row) => row.data_bytes), "There are no tables yet.");
}

/** @type {(reported: any[]) => HTMLElement} */
export function largestPartitions(reported) {
  const rows = merge(reported, { by: ["keyspace_name", "table_name", "partition_key", "partition_token"], max: ["data_bytes", "rows", "tombstones"] });
  const columns = [
    ["Table", tableLink], ["Key", "partition_key", "code"], ["Data", "data_bytes", bytes], ["Rows", "rows", count],
    ["Tombstones", "tombstones", count], ["Measured", (row) => row.localTime(row.measured_at), age],
  ];
  return table(columns, descending(rows, (row) => row.data_bytes).slice(0, 20), "No partition has been measured yet.");
}

/** @type {(reason: string) => HTMLElement} */
const waiting = (reason) => element("span", { className: "bad" }, `Waiting: ${reason}`);

/** The state of a materialized view, from each node's row for it. @type {(reported: any[]) => HTMLElement|string} */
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

/** @type {(nodes: import("./api.js").NodeAnswer[]) => HTMLElement} */
function materializedViews(nodes) {
  const groups = Map.groupBy(rowsOf(nodes).filter((row) => !row.isStale), (row) => `${row.keyspace_name}.${row.view_name}`);
  const rows = [...groups.values()].map((group) => ({ ...group[0], state: buildState(group) }));
  const columns = [["View", (row) => tableLink({ ...row, table_name: row.view_name })], ["Base table", tableLink], ["State", "state", "text"]];
  return table(columns, rows, "There are no materialized views.");
}

const tables = [
  ofAllNodes("Tables", "reports/table_stats", tablesTable, {
    note: "Sums over all nodes, so each replica counts. Requests are counted since each node's start.",
    action: ["Measure now", () => askAll("reports/table_stats?refresh=true")],
  }),
  ofAllNodes("Materialized views", "reports/materialized_views", materializedViews),
  ofAllNodes("Largest partitions", "reports/large_partitions", (nodes) => largestPartitions(rowsOf(nodes))),
];

/** @type {(reported: any[]) => HTMLElement} */
export function statements(reported) {
  const rows = merge(reported, { by: ["fingerprint"], sum: ["executions", "errors", "rows", "total_us"], max: ["max_us"] });
  const columns = [
    ["Statement", "statement", "code"], ["Total time", "total_us", duration], ["Executions", "executions", count],
    ["Mean", (row) => Math.round(row.total_us / row.executions), duration], ["Longest", "max_us", duration], ["Rows", "rows", count], ["Errors", "errors", count],
  ];
  return table(columns, descending(rows, (row) => row.total_us).slice(0, 50), "No statement has run yet.");
}

const requests = [
  ofAllNodes("Hot partitions", "reports/hot_partitions", (nodes) => {
    const rows = merge(rowsOf(nodes), { by: ["kind", "keyspace_name", "table_name", "partition_key", "partition_token"], sum: ["per_second"] });
    const columns = [["Table", tableLink], ["Key", (row) => row.partition_key ?? `token ${row.partition_token}`, "code"], ["Kind", "kind"], ["Per second", "per_second", count]];
    return table(columns, descending(rows, (row) => row.per_second).slice(0, 10), "No partition stands out.");
  }, { note: "Estimated from a sample of the last minute's requests." }),
  ofAllNodes("Contended partitions", "reports/contended_partitions", (nodes) => {
    const rows = merge(rowsOf(nodes), { by: ["keyspace_name", "table_name", "partition_key", "partition_token"], sum: ["waits", "abandoned_locks"] });
    const columns = [["Table", tableLink], ["Key", (row) => row.partition_key ?? `token ${row.partition_token}`, "code"], ["Waits", "waits", count], ["Abandoned locks", "abandoned_locks", count]];
    return table(columns, descending(rows, (row) => row.waits).slice(0, 10), "No transaction has waited in the last five minutes.");
  }, { note: "Where transactions wait for each other. A lock is abandoned if its coordinator has not removed it in time." }),
  ofAllNodes("Slow requests", "reports/slow_requests?last=20", (nodes) => {
    const ended = (row) => row.localTime(row.ended_at);
    const columns = [
      ["Statement", "statement", "code"], ["Duration", "duration_us", duration], ["Outcome", "outcome"], ["Consistency", "consistency"],
      ["Client", client], ["Role", "username"], ["Coordinator", ofNode], ["Ended", ended, age],
    ];
    return table(columns, descending(rowsOf(nodes), ended).slice(0, 20), "No request has taken longer than slow_query_log_timeout.");
  }),
  ofAllNodes("Statements", "reports/statements", (nodes) => statements(rowsOf(nodes)), { note: "The 50 that have taken the most time since each node's start." }),
];

const clients = [
  ofAllNodes("Roles", "reports/role_stats", (nodes) => {
    const sum = ["work_us_per_second", "requests_per_second", "errors", "refused_by_rate", "refused_by_partition", "refused_by_overload"];
    const rows = merge(rowsOf(nodes), { by: ["role"], sum, max: ["p50_us", "p99_us", "wait_us"] });
    const columns = [
      ["Role", "role"], ["Service level", "service_level"], ["Shares", "shares", count], ["Work per second", "work_us_per_second", duration],
      ["Requests per second", "requests_per_second", count], ["p50", "p50_us", duration], ["p99", "p99_us", duration], ["Wait", "wait_us", duration],
      ["Errors", "errors", count], ["Role limit", "refused_by_rate", count], ["Partition limit", "refused_by_partition", count],
      ["Overload", "refused_by_overload", count],
    ];
    return table(columns, descending(rows, (row) => row.work_us_per_second), "No role has sent a request.");
  }, { note: "Work is estimated CPU time. Times are of the slowest node. The last three columns count refused requests since each node's start." }),
  ofAllNodes("Clients", "reports/clients", (nodes) => {
    const columns = [
      ["Client", client], ["Role", "username"], ["Driver", (row) => row.driver_name && `${row.driver_name} ${row.driver_version ?? ""}`],
      ["Per second", "requests_per_second", count], ["Requests", "request_count", count], ["In flight", "requests_in_flight", count],
      ["Received", "sent_bytes", bytes], ["Transport", "transport"], ["Node", ofNode], ["Connected", (row) => row.localTime(row.connected_at), age],
    ];
    return table(columns, descending(rowsOf(nodes), (row) => row.requests_per_second || row.request_count / 1e15), "No client is connected.");
  }, { note: "One row for each connection. The rate is that of the last 5 to 10 seconds." }),
];

const parsed = (moment) => moment && Date.parse(moment.replace(" ", "T").replace(/\+0000$/, "Z"));

const maintenance = [
  ofAllNodes("Repair", "repair", (nodes) => {
    const rows = nodes.filter((node) => node.answer).map(({ address, answer, error }) => {
      const times = answer.ranges.map((range) => parsed(range.last_in_sync));
      const oldest = times.length && times.every(Boolean) ? times.reduce((a, b) => Math.min(a, b)) : null;
      const problem = answer.enabled ? answer.failures[0] : "anti_entropy_enabled is false";
      return { address, ...answer.comparisons, ranges: times.length, waiting: times.filter((time) => !time).length, oldest, problem, isStale: Boolean(error) };
    });
    const columns = [
      ["Node", "address"], ["Ranges", "ranges", count], ["Not yet in sync", "waiting", count], ["All in sync", "oldest", age],
      ["Sessions", "ended", count], ["Failed", "failed", count], ["Problem", "problem", "code"],
    ];
    return table(columns, rows, "No node has answered.");
  }),
  ofAllNodes("Hints", "hints", (nodes) => {
    const columns = [
      ["Stored on", ofNode], ["For", "address"], ["Hints", "hints", count], ["Size", "size_bytes", bytes],
      ["Oldest", (row) => parsed(row.oldest), age], ["State", (row) => (row.delivering ? "being delivered" : "waiting")],
    ];
    return table(columns, rowsOf(nodes, "pending"), "No hints are waiting.");
  }, { size: "half" }),
  ofAllNodes("Streaming", "transfers", (nodes) => {
    const columns = [
      ["To", ofNode], ["Table", tableLink], ["Done", (row) => row.percent_done / 100, percent], ["Received", "bytes", bytes],
      ["Rate", "bytes_per_second", (rate) => `${bytes(rate)}/s`], ["Left", "seconds_left", inSeconds],
    ];
    return table(columns, rowsOf(nodes, "transfers"), "Nothing is being streamed.");
  }, { size: "half" }),
  ofAllNodes("Background jobs", "reports/jobs", (nodes) => {
    const columns = [
      ["Job", "name"], ["Node", "node"], ["State", "state"], ["Progress", "progress"], ["CPU time", "cpu_us", duration],
      ["Last error", "last_error", "code"], ["Failed", (row) => row.last_error_at && row.localTime(row.last_error_at), age],
    ];
    const isQuiet = (row) => row.state === "idle" && !row.progress && !row.last_error;
    const quiet = merge(rowsOf(nodes).filter(isQuiet).map((row) => ({ ...row, nodes: 1 })), { by: ["name"], sum: ["cpu_us", "nodes"] });
    for (const row of quiet) if (row.nodes > 1) row.node = `${row.nodes} nodes`;
    return table(columns, [...rowsOf(nodes).filter((row) => !isQuiet(row)), ...quiet], "No node has answered.");
  }, { note: "The nodes on which a job is idle share one row." }),
  ofAllNodes("Compactions", "reports/compactions", (nodes) => {
    const columns = [
      ["Node", ofNode], ["Running", "compactions_running", count], ["Pending", "pending_bytes", bytes], ["Written", "written_bytes", bytes],
      ["Writes stalled", "stalled_us", duration], ["Files by level", "files_by_level"],
    ];
    return table(columns, rowsOf(nodes), "No node has answered.");
  }),
  ofAllNodes("Restores", "restore", (nodes) => {
    const begun = nodes.filter(({ answer }) => answer && answer.state !== "none");
    const rows = begun.map(({ address, answer, error }) => ({ ...answer, ...answer.stage, address, isStale: Boolean(error) }));
    const columns = [
      ["Coordinator", "address"], ["State", (row) => row.name ?? row.state], ["Tables", (row) => `${row.tables_done} of ${row.tables}`],
      ["Restored", "bytes", bytes], ["Done", (row) => row.stage && row.percent_done / 100, percent],
      ["Rate", "bytes_per_second", (rate) => `${bytes(rate)}/s`], ["Left", "seconds_left", inSeconds], ["Problem", (row) => row.error ?? row.retrying, "code"],
    ];
    return table(columns, rows, "Nothing is being restored.");
  }),
  {
    title: "Snapshots and backups",
    load: async () => {
      const columns = [
        ["Name", "name"], ["Taken", (row) => parsed(row.at), age], ["Size", "bytes", bytes], ["Tables", (row) => row.of?.join(", ") || "all", "code"],
        ["Backup location", "to", "code"], ["Nodes stored", (row) => (row.to ? row.stored.length : null), count],
      ];
      return [table(columns, (await ask("snapshots")).snapshots, "There are no snapshots.")];
    },
  },
];

const streams = [
  ofAllNodes("Change streams", "reports/streams", async (nodes) => {
    const awaited = (await ask("status")).background_waits_for;
    const notStarted = () => (awaited ? waiting(awaited) : "Starting");
    const reported = rowsOf(nodes).map((row) => ({ ...row, until: row.complete_until && row.localTime(row.complete_until) }));
    const rows = merge(reported, { by: ["keyspace_name", "table_name"], max: ["changes", "until", "outbox_bytes", "outbox_age_seconds", "refuses_writes"] });
    const columns = [
      ["Table", tableLink], ["State", (row) => (row.until ? "Started" : notStarted())],
      ["Shards", "shards", count], ["Changes", "changes", count], ["Complete until", "until", age],
      ["Retention", "retention_seconds", inSeconds], ["Largest outbox", "outbox_bytes", bytes], ["Oldest entry", "outbox_age_seconds", inSeconds],
      ["Writes", (row) => (row.refuses_writes ? "refused" : "accepted")],
    ];
    return table(columns, rows, "No table has cdc = true.");
  }),
  ofAllNodes("Consumer groups", "reports/stream_groups", (nodes) => {
    const rows = merge(rowsOf(nodes), { by: ["keyspace_name", "table_name", "group_name"] });
    const columns = [
      ["Table", tableLink], ["Group", "group_name", "code"], ["Consumers", "consumers", count], ["Changes behind", "changes_behind", count],
      ["Lag", "lag_seconds", inSeconds], ["Retention left", "retention_left_seconds", inSeconds], ["Shards in initial scan", "shards_scanning", count],
    ];
    return table(columns, rows, "There are no consumer groups.");
  }, { note: "A group that has no retention left gets an error." }),
];

const settings = [
  ofAllNodes("Guardrail violations", "settings/sources", (nodes) => {
    const rows = merge(rowsOf(nodes, "violations"), { by: ["guardrail", "outcome"], sum: ["count"] });
    return table([["Guardrail", "guardrail", "code"], ["Outcome", "outcome"], ["Requests", "count", count]], rows, "No request has violated a guardrail.");
  }, { note: "Since each node's start. Unenforced requests will be refused once guardrails_enforced is true." }),
  ofAllNodes("Settings", "settings/sources", (nodes) => {
    const groups = Map.groupBy(rowsOf(nodes), (row) => JSON.stringify([row.name, row.value, row.source, row.isStale]));
    const rows = [...groups.values()].map((group) => ({ ...group[0], nodes: group.length === nodes.length ? "all" : group.map((row) => row.node).join(", ") }));
    const columns = [["Setting", "name", "code"], ["Value", "value", "code"], ["Source", "source"], ["Nodes", "nodes", "text"]];
    return table(columns, descending(rows, (row) => Number(row.source !== "default")), "No node has answered.");
  }, { note: "The settings that can be changed while the nodes run." }),
];

/** @type {Record<string, Panel[]>} */
export const VIEWS = { Overview: overview, Tables: tables, Requests: requests, Clients: clients, Streams: streams, Maintenance: maintenance, Settings: settings };
