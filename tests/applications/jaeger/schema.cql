-- Jaeger 1.31 does not create its schema, and its package has no script for it.
-- These are the types and tables that its statements need.
CREATE KEYSPACE jaeger WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 3};
USE jaeger;

-- Spans.
CREATE TYPE keyvalue (key text, value_type text, value_string text, value_bool boolean, value_long bigint,
    value_double double, value_binary blob);
CREATE TYPE log (ts bigint, fields list<frozen<keyvalue>>);
CREATE TYPE process (service_name text, tags list<frozen<keyvalue>>);
CREATE TYPE span_ref (ref_type text, trace_id blob, span_id bigint);
CREATE TABLE traces (trace_id blob, span_id bigint, span_hash bigint, duration bigint, flags int,
    logs list<frozen<log>>, operation_name text, parent_id bigint, process frozen<process>,
    refs list<frozen<span_ref>>, start_time bigint, tags list<frozen<keyvalue>>,
    PRIMARY KEY (trace_id, span_id, span_hash))
    WITH default_time_to_live = 86400 AND gc_grace_seconds = 3600 AND speculative_retry = 'NONE'
    AND compaction = {'class': 'TimeWindowCompactionStrategy', 'compaction_window_unit': 'HOURS', 'compaction_window_size': 1};

-- Search.
CREATE TABLE service_names (service_name text PRIMARY KEY);
CREATE TABLE operation_names_v2 (service_name text, span_kind text, operation_name text,
    PRIMARY KEY (service_name, span_kind, operation_name));
CREATE TABLE service_name_index (service_name text, bucket int, start_time bigint, trace_id blob,
    PRIMARY KEY ((service_name, bucket), start_time)) WITH CLUSTERING ORDER BY (start_time DESC);
CREATE TABLE service_operation_index (service_name text, operation_name text, start_time bigint, trace_id blob,
    PRIMARY KEY ((service_name, operation_name), start_time)) WITH CLUSTERING ORDER BY (start_time DESC);
CREATE TABLE tag_index (service_name text, tag_key text, tag_value text, start_time bigint, trace_id blob, span_id bigint,
    PRIMARY KEY ((service_name, tag_key, tag_value), start_time, trace_id, span_id))
    WITH CLUSTERING ORDER BY (start_time DESC);
CREATE TABLE duration_index (service_name text, operation_name text, bucket timestamp, duration bigint,
    start_time bigint, trace_id blob,
    PRIMARY KEY ((service_name, operation_name, bucket), duration, start_time, trace_id))
    WITH CLUSTERING ORDER BY (duration DESC, start_time DESC);

-- Adaptive sampling.
CREATE TABLE leases (name text PRIMARY KEY, owner text);
CREATE TABLE operation_throughput (bucket int, ts timeuuid, throughput text, PRIMARY KEY (bucket, ts))
    WITH CLUSTERING ORDER BY (ts DESC);
CREATE TABLE sampling_probabilities (bucket int, ts timeuuid, hostname text, probabilities text, PRIMARY KEY (bucket, ts))
    WITH CLUSTERING ORDER BY (ts DESC);
