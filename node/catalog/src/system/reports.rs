//! Definitions of the tables in `system_views` that report on a node's data, requests and clients.

use super::definition::Definition;

const fn report(id: u32, comment: &'static str, cql: &'static str) -> Definition {
    Definition { keyspace: "system_views", id, comment, cql }
}

pub(super) const REPORTS: &[Definition] = &[
    report(
        72,
        "size of each table on this node, and the requests that this node has coordinated for it",
        "CREATE TABLE table_stats (
            keyspace_name text, table_name text,
            disk_bytes bigint, data_bytes bigint, partitions bigint, rows bigint, tombstones bigint,
            largest_partition_bytes bigint, measured_at timestamp, is_estimate boolean,
            reads bigint, read_p50_us bigint, read_p95_us bigint, read_p99_us bigint, read_max_us bigint,
            writes bigint, write_p50_us bigint, write_p95_us bigint, write_p99_us bigint, write_max_us bigint,
            errors bigint, tombstones_read bigint, deleted_cells bigint, hidden_bytes bigint,
            PRIMARY KEY (keyspace_name, table_name))",
    ),
    report(
        73,
        "size of each table's files on this node",
        "CREATE TABLE disk_usage (
            keyspace_name text, table_name text, mebibytes bigint,
            PRIMARY KEY (keyspace_name, table_name))",
    ),
    report(
        74,
        "the largest partitions of each table on this node",
        "CREATE TABLE large_partitions (
            keyspace_name text, table_name text, rank int,
            partition_key text, partition_token text, data_bytes bigint, rows bigint, tombstones bigint,
            measured_at timestamp,
            PRIMARY KEY (keyspace_name, table_name, rank))",
    ),
    report(
        75,
        "the partitions for which this node has coordinated most requests in the last minute",
        "CREATE TABLE hot_partitions (
            kind text, rank int,
            keyspace_name text, table_name text, partition_key text, partition_token text, per_second double,
            PRIMARY KEY (kind, rank))",
    ),
    report(
        76,
        "the latest requests that took longer than slow_query_log_timeout",
        "CREATE TABLE slow_requests (
            keyspace_name text, number bigint,
            table_name text, statement text, ended_at timestamp, duration_us bigint, consistency text, outcome text,
            rows bigint, address inet, port int, username text,
            PRIMARY KEY (keyspace_name, number))",
    ),
    report(
        77,
        "the statements that this node has coordinated, without their values",
        "CREATE TABLE statements (
            keyspace_name text, fingerprint text,
            table_name text, statement text, executions bigint, errors bigint, rows bigint, total_us bigint,
            max_us bigint,
            PRIMARY KEY (keyspace_name, fingerprint))",
    ),
    report(
        78,
        "currently connected clients",
        "CREATE TABLE clients (
            address inet, port int,
            connection_stage text, connected_at timestamp, driver_name text, driver_version text, hostname text,
            keyspace_name text, protocol_version int, request_count bigint, requests_in_flight bigint,
            requests_per_second double, sent_bytes bigint, ssl_enabled boolean, transport text, username text,
            PRIMARY KEY (address, port))",
    ),
    report(
        79,
        "queues and thread pools, with their limits",
        "CREATE TABLE queues (
            name text PRIMARY KEY, size bigint, size_limit bigint, completed bigint, refused bigint)",
    ),
    report(
        80,
        "flushes and compactions of the storage engine",
        "CREATE TABLE compactions (
            engine text PRIMARY KEY,
            compactions_running bigint, flushes_running bigint, pending_bytes bigint, pending_ranges bigint,
            read_bytes bigint, written_bytes bigint, limit_bytes_per_second bigint, stalled_us bigint,
            files_by_level text)",
    ),
    report(
        81,
        "rates and latencies of this node's requests in the last hour",
        "CREATE TABLE request_history (
            measured_at timestamp PRIMARY KEY,
            reads_per_second double, writes_per_second double, errors_per_second double,
            read_p99_us bigint, write_p99_us bigint)",
    ),
    report(
        82,
        "background jobs, with their state, progress and last error",
        "CREATE TABLE jobs (
            name text PRIMARY KEY,
            state text, progress text, priority text, limit_cpu_percent bigint, limit_bytes_per_second bigint,
            cpu_us bigint, errors bigint, last_error text, last_error_at timestamp)",
    ),
    report(
        83,
        "the change streams, and their unpublished changes on this node",
        "CREATE TABLE streams (
            keyspace_name text, table_name text, shards bigint, retention_seconds bigint, changes bigint,
            complete_until timestamp, outbox_bytes bigint, outbox_age_seconds bigint, refuses_writes boolean,
            PRIMARY KEY (keyspace_name, table_name))",
    ),
    report(
        84,
        "the consumer groups of the change streams",
        "CREATE TABLE stream_groups (
            keyspace_name text, table_name text, group_name text, consumers bigint, changes_behind bigint,
            lag_seconds bigint, retention_left_seconds bigint, shards_scanning bigint,
            PRIMARY KEY (keyspace_name, table_name, group_name))",
    ),
    report(
        85,
        "the materialized views, and this node's work on them",
        "CREATE TABLE materialized_views (
            keyspace_name text, table_name text, view_name text, is_built boolean, build_percent bigint,
            disk_bytes bigint, entries_removed bigint, entries_missing bigint, last_error text,
            is_check_pending boolean, waiting_for text,
            PRIMARY KEY (keyspace_name, table_name, view_name))",
    ),
    report(
        86,
        "compression, time windows and expired data of each table on this node",
        "CREATE TABLE table_storage (
            keyspace_name text, table_name text, data_bytes bigint, disk_bytes bigint, compression_ratio double,
            windows bigint, windows_limit bigint, expired_bytes bigint, expired_waits_for text, measured_at timestamp,
            no_windows_because text, PRIMARY KEY (keyspace_name, table_name))",
    ),
    report(
        87,
        "the work that each role has caused on this node, and the requests that this node has coordinated for it",
        "CREATE TABLE role_stats (
            role text PRIMARY KEY, service_level text, shares bigint, max_requests_per_second bigint,
            requests_per_second double, work_us_per_second bigint, p50_us bigint, p99_us bigint, wait_us bigint,
            requests bigint, work_us bigint, errors bigint, refused_by_rate bigint, refused_by_partition bigint,
            refused_by_overload bigint)",
    ),
    report(
        88,
        "the partitions at which this node's transactions have waited, or found abandoned locks, in the last five minutes",
        "CREATE TABLE contended_partitions (
            keyspace_name text, table_name text, rank int,
            partition_key text, partition_token text, waits bigint, abandoned_locks bigint,
            PRIMARY KEY (keyspace_name, table_name, rank))",
    ),
];
