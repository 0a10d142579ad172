#!/usr/bin/env bash
# Which share of a node's CPU time its busiest thread or task has, when the node is sized for 16 cores and serves reads and writes at QUORUM.
# Needs `perf`, and a binary with symbols.
# Usage: [NODES=3] benches/cluster/serial_share.sh STARLING
set -euo pipefail
export starling=$1 network=${NETWORK:-127.0.94}
nodes=${NODES:-3}
declare -A pids
declare folder
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"

STARLING_AVAILABLE_PROCESSORS=16 STARLING_COMMITLOG_SYNC=periodic fresh "$nodes"
bench() {
    "$starling" bench --host "$network.1" --replication-factor 3 --consistency quorum --workload mixed --mix write=50,read=50 --keys 100000 \
        --connections 16 --in-flight 1024 --warmup 0 "$@" >"$folder/bench.out" 2>&1 || { tail -n 3 "$folder/bench.out" >&2 && exit 1; }
}
bench --duration 1
perf record --quiet -e cpu-clock -F 999 --call-graph dwarf,32768 -m 16M -p "${pids[1]}" -o "$folder/perf.data" -- sleep 10 &
recorder=$!
bench --skip-load --duration 10
wait "$recorder"
# A sample belongs to the innermost task in its stack. There is one reader and one QUIC connection for each other node.
perf script -i "$folder/perf.data" --no-inline -F comm,tid,ip,sym | awk -v peers="$((nodes - 1))" 'BEGIN { RS = ""; FS = "\n" } {
    share["thread " $1]++
    for (frame = 2; frame <= NF; frame++) {
        if ($frame ~ /quinn::endpoint::EndpointDriver/) { share["the socket"]++; break }
        if ($frame ~ /quinn::connection::ConnectionDriver/) { share["a QUIC connection"] += 1 / peers; break }
        if ($frame ~ /starling_links::(connection|delivery).*(read_lane|deliver_some|LaneTask>?::read)/) { share["a reader of a link"] += 1 / peers; break }
    }
    if ($0 ~ /rocksdb::DBImpl::Write(Group)?ToWAL/) share["the commit log"]++
} END { for (name in share) printf "%5.1f%% %s\n", 100 * share[name] / NR, name }' | sort -rn | awk '$2 != "thread" || ++threads <= 3'
