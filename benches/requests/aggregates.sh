#!/usr/bin/env bash
# The CPU time for each row of aggregates over compacted tables: one with a row in each partition, and one with wide partitions.
# Each binary runs one node, and the nodes take turns.
# Usage: [ROWS=300000] [ROUNDS=7] benches/requests/aggregates.sh STARLING...
set -euo pipefail
export network=127.0.119 STARLING_COMMITLOG_SYNC=periodic
declare folder
declare -A pids
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"
rows=${ROWS:-300000} starling=${1:?usage: benches/requests/aggregates.sh STARLING...}

cql() { # NUMBER STATEMENTS
    "$starling" shell "$network.$1" --request-timeout 120 -e "$2" >"$folder/shell.out" 2>&1 || { cat "$folder/shell.out" >&2 && exit 1; }
}

cpu_ns() { # NUMBER
    cat "/proc/${pids[$1]}"/task/*/schedstat | awk '{ ns += $1 } END { printf "%.0f\n", ns }'
}

seq "$rows" | awk '{ print $1 "," $1 % 100 "," $1 * 7919 % 1000 ",order " $1 * 31 }' >"$folder/rows.csv"
for number in $(seq $#); do
    starling=${!number}
    seed=$number start "$number"
    cql "$number" "CREATE KEYSPACE b WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE TABLE b.narrow (id int PRIMARY KEY, part int, amount int, note text);
CREATE TABLE b.wide (id int, part int, amount int, note text, PRIMARY KEY (part, id));"
    for table in narrow wide; do cql "$number" "COPY b.$table (id, part, amount, note) FROM '$folder/rows.csv'"; done
    "$starling" admin --host "$network.$number" compact >/dev/null
done
settle
for query in "SELECT "{'count(*)','sum(amount)'}" FROM b."{narrow,wide}; do
    for _ in $(seq "${ROUNDS:-7}"); do
        for number in $(seq $#); do
            before_ns=$(cpu_ns "$number")
            cql "$number" "$query"
            echo $((($(cpu_ns "$number") - before_ns) / rows)) >>"$folder/$number.ns"
        done
    done
    for number in $(seq $#); do
        sort -n "$folder/$number.ns" | awk -v name="$query, ${!number}" '{ ns[NR] = $1 } END { print name ": " ns[int((NR + 1) / 2)] " ns (" ns[1] " to " ns[NR] ")" }'
        rm "$folder/$number.ns"
    done
done
