#!/usr/bin/env bash
# How cost grows with the number of nodes, connections, rows, rows of a partition, and tables: server CPU time per operation, as
# lines of numbers and as one plot each, in the directory FOLDER. Clients and nodes share this machine.
# Usage: benches/requests/growth.sh PATH_OF_STARLING FOLDER [nodes|connections|rows|partition|tables]...
set -euo pipefail
starling=$1
results=$2
shift 2
network=127.0.79
ready_s=120
source "$(dirname "$0")/../nodes.sh"
mkdir -p "$results"
duration=${DURATION:-5}

# CPU time of all nodes per operation in microseconds, median latency and 99th percentile in milliseconds.
measure() { # WORKLOAD [ARGUMENT...]
    local processes=()
    for pid in "${pids[@]}"; do processes+=(--server-pid "$pid"); done
    "$starling" bench --host "$network.1" --workload "$@" --warmup 2 --duration "$duration" "${processes[@]}" --json "$folder/run.json" \
        >"$folder/bench.out" 2>&1 || { tail -n 3 "$folder/bench.out" >&2; exit 1; }
    python3 - "$folder/run.json" "$1" <<'PYTHON'
import json, sys
run = json.load(open(sys.argv[1]))
assert not run["failures"] and not run["missing"], (run["failures"], run["missing"])
latency = run["latency_us"][sys.argv[2]]
print(f'{run["server_cpu_us_per_operation"]:.1f} {latency["p50"] / 1000:.2f} {latency["p99"] / 1000:.2f}', end=" ")
PYTHON
}

# Fills the table that a workload reads, and waits until what that leaves to do is done.
fill() { # WORKLOAD [ARGUMENT...]
    duration=1 measure "$@" >/dev/null
    settle
}

# Lines of: how many, then the three figures of the first kind of operation, then of the second.
of_nodes() {
    for count in 1 2 3 5 7 9; do
        fresh "$count"
        local level=(--keys 100000 --in-flight 256 --consistency quorum --replication-factor $((count < 3 ? count : 3)))
        printf '%s ' "$count"
        measure write "${level[@]}"
        measure read "${level[@]}"
        echo
    done
}

of_connections() {
    fresh 1
    measure read --keys 100000 >/dev/null
    for count in 1 4 16 64 250 1000 2000; do
        local load=(--keys 100000 --skip-load --connections "$count" --in-flight $((count < 256 ? 256 : count)))
        printf '%s ' "$count"
        measure write "${load[@]}"
        measure read "${load[@]}"
        echo
    done
}

of_rows() {
    for count in 10000 100000 1000000 10000000; do
        fresh 1
        printf '%s ' "$count"
        measure write --keys "$count" --in-flight 256
        fill read --keys "$count" --in-flight 256
        measure read --keys "$count" --in-flight 256 --skip-load
        echo
    done
}

of_partition() {
    for count in 1 10 100 1000 10000 100000 1000000; do
        fresh 1
        local load=(--keys 1000000 --partition-rows "$count" --in-flight 64)
        fill slice "${load[@]}" --slice-rows 1
        printf '%s ' "$count"
        measure slice "${load[@]}" --skip-load --slice-rows 1
        measure slice "${load[@]}" --skip-load --slice-rows $((count < 10 ? count : 10))
        echo
    done
}

of_tables() {
    fresh 1
    local made=0
    "$starling" shell "$network.1" -e "CREATE KEYSPACE many WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
    for count in 10 100 1000 5000; do
        for number in $(seq $((made + 1)) "$count"); do echo "CREATE TABLE many.t$number (k int PRIMARY KEY, v text);"; done >"$folder/tables.cql"
        made=$count
        "$starling" shell "$network.1" -f "$folder/tables.cql" >"$folder/shell.out"
        printf '%s ' "$count"
        measure write --keys 100000 --in-flight 256
        measure read --keys 100000 --in-flight 256
        echo
    done
}

declare -A titles=([nodes]="nodes (replication factor 3 at most, QUORUM)" [connections]="connections to one node"
    [rows]="rows of 200 bytes on one node" [partition]="rows in a partition" [tables]="tables")
declare -A kinds=([partition]="one row of a partition,ten rows in order")
if [ $# = 0 ]; then set -- nodes connections rows partition tables; fi
for what in "$@"; do
    # Not in a pipe, as its end stops the nodes.
    "of_$what" >"$results/$what.txt"
    cat "$results/$what.txt"
    python3 "$(dirname "$0")/growth_plot.py" "${titles[$what]}" "${kinds[$what]:-write,read}" <"$results/$what.txt" >"$results/$what.svg"
done
