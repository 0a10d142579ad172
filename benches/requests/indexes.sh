#!/usr/bin/env bash
# What indexes cost in server CPU time on one node. The runs of a comparison alternate, and the figures are medians.
#   1. Ten rows of ten partitions: fetched by an index, by their keys in one statement, and by ten statements.
#   2. A write to a table with two indexes, against a write to the same table without indexes.
# With ADDRESS and PID, another CQL database that already runs on this machine gets the same loads. Its keyspace starling_bench
# is filled, and dropped at the end.
# Usage: [ROUNDS=5] [DURATION=4] [ROWS=1000000] [SYNC=batch] benches/requests/indexes.sh STARLING [ADDRESS PID]
# The other database is warmed up until its CPU time per operation is level.
# SYNC is Starling's commitlog_sync.
set -euo pipefail
starling=$1
other_address=${2:-}
other_pid=${2:+${3:?the process id of the other database is missing}}
export network=127.0.87 STARLING_COMMITLOG_SYNC=${SYNC:-batch}
folder=''
declare -A pids
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"
groups=$((${ROWS:-1000000} / 10))
columns='(g, n, tag, state, note)'
layout='(g int, n int, tag int, state text, note blob, PRIMARY KEY ((g, n)))'

# Writes a workload file with one statement. The load gives the ten rows of each group the group's number as their tag.
describe() { # NAME ROWS-FOUND CQL
    cat >"$folder/$1.yaml" <<YAML
schema:
  - "CREATE KEYSPACE IF NOT EXISTS starling_bench WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
  - "CREATE TABLE IF NOT EXISTS starling_bench.plain $layout"
  - "CREATE TABLE IF NOT EXISTS starling_bench.indexed $layout"
  - "CREATE INDEX IF NOT EXISTS ON starling_bench.indexed (tag) USING 'sai'"
  - "CREATE INDEX IF NOT EXISTS ON starling_bench.indexed (state) USING 'sai'"
columns:
  g: { type: int, distinct: $groups }
  n: { type: int, distinct: 10 }
  tag: { type: int, distinct: $groups }
  state: { type: text, bytes: 12, distinct: 1000 }
  note: { type: blob, bytes: 100 }
load:
  - { statement: fill-plain, every: [g, n] }
  - { statement: fill-indexed, every: [g, n] }
statements:
  fill-plain: { cql: "INSERT INTO starling_bench.plain $columns VALUES (:g, :n, :g, :state, :note)", share: 0 }
  fill-indexed: { cql: "INSERT INTO starling_bench.indexed $columns VALUES (:g, :n, :g, :state, :note)", share: 0 }
  $1: { cql: "$3", share: 1, rows: $2 }
YAML
}

describe by-index 10 'SELECT * FROM starling_bench.indexed WHERE tag = :tag'
describe by-keys 10 "SELECT * FROM starling_bench.indexed WHERE g = :g AND n IN ($(seq -s ', ' 0 9))"
describe by-key 1 'SELECT * FROM starling_bench.indexed WHERE g = :g AND n = :n'
for table in plain indexed; do
    describe "write-$table" 0 "INSERT INTO starling_bench.$table $columns VALUES (:g, :n, :tag, :state, :note)"
done

run() { # starling|other WORKLOAD FILE [ARGUMENT...]
    local target=(--host "$network.1" --server-pid "${pids[1]}")
    if [ "$1" = other ]; then target=(--host "$other_address" --server-pid "$other_pid"); fi
    "$starling" bench "${target[@]}" --consistency quorum --workload-file "$folder/$2.yaml" --json "$folder/$3.json" \
        "${@:4}" >"$folder/bench.out" 2>&1 || { tail -n 3 "$folder/bench.out" >&2; exit 1; }
}

compare() { # WORKLOAD...
    local round workload
    if [ -n "$other_address" ]; then warm_up "other, $1," "$folder/fill.json" run other "$1" fill; fi
    for round in $(seq "${ROUNDS:-5}"); do
        for workload in "$@"; do
            settle
            run starling "$workload" "result-$workload-$round" --skip-load --warmup 1 --duration "${DURATION:-4}" --seed "$round"
        done
        if [ -n "$other_address" ]; then
            settle
            run other "$1" "result-other-$1-$round" --skip-load --warmup 1 --duration "${DURATION:-4}" --seed "$round"
        fi
    done
}

fresh 1
run starling by-index fill --warmup 0 --duration 1
if [ -n "$other_address" ]; then run other by-index fill --warmup 0 --duration 1; fi
# The reads come first, because the writes change the tags.
compare by-index by-keys by-key
compare write-indexed write-plain
status=0
python3 "$(dirname "$0")/indexes_ratios.py" "$folder" || status=$?
if [ -n "$other_address" ]; then
    # --drop-keyspace needs a built-in workload.
    "$starling" bench --host "$other_address" --workload write --warmup 0 --operations 1 --drop-keyspace >/dev/null
fi
exit "$status"
