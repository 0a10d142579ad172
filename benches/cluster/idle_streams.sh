#!/usr/bin/env bash
# What idle tables cost each of three nodes, without and with change streams.
# Usage: [TABLES=50] [DURATION=60] benches/cluster/idle_streams.sh STARLING
set -euo pipefail
export starling=$1 network=${NETWORK:-127.0.91}
duration=${DURATION:-60}
declare -A pids
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"

# The CPU ticks of all nodes, and the bytes that they have written to the disk.
counters() {
    for pid in "${pids[@]}"; do cat "/proc/$pid/stat" "/proc/$pid/io"; done |
        awk 'NF > 20 { ticks += $14 + $15 } $1 == "write_bytes:" { bytes += $2 } END { printf "%d %.0f", ticks, bytes }'
}

for cdc in ${CDC:-false true}; do
    fresh 3
    statements="CREATE KEYSPACE idle WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};"
    for number in $(seq "${TABLES:-50}"); do statements+="CREATE TABLE idle.t$number (k int PRIMARY KEY, v int) WITH cdc = $cdc;"; done
    "$starling" shell "$network.1" -e "$statements" >/dev/null
    sleep 30
    before=$(counters)
    sleep "$duration"
    echo "$before $(counters)" | awk -v cdc="$cdc" -v s="$((3 * duration))" -v hz="$(getconf CLK_TCK)" \
        '{ printf "cdc = %s: %.1f%% of a core and %.1f kB/s on each node\n", cdc, ($3 - $1) / hz / s * 100, ($4 - $2) / s / 1000 }'
done
