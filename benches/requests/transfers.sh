#!/usr/bin/env bash
# What a transfer between two accounts costs.
#   1. Three nodes: its CPU time without contention, and the fairness between 32 clients on eight accounts.
#   2. One node: its CPU time. With ADDRESS and PID, also that of a Cassandra 6 that already runs on this machine, after a warm-up.
#      Its keyspace starling_bench is filled, and stays: Cassandra 6 drops no keyspace with transactional tables.
# Usage: [ROUNDS=3] [DURATION=30] [KEYS=20000] benches/requests/transfers.sh STARLING [ADDRESS PID]
set -euo pipefail
starling=${1:?usage: benches/requests/transfers.sh STARLING [ADDRESS PID]}
other_address=${2:-}
other_pid=${2:+${3:?the process id of the other database is missing}}
export network=127.0.90
folder=''
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"
target=()

run() { # NAME [ARGUMENT...]
    "$starling" bench "${target[@]}" --consistency quorum --workload transfers --keys "${keys:-${KEYS:-20000}}" --in-flight 32 \
        --json "$folder/$1.json" "${@:2}" >"$folder/bench.out" 2>&1 || { tail -n 3 "$folder/bench.out" >&2; exit 1; }
}

measure() { # TITLE WARMUP
    run measured --skip-load --warmup "$2" --duration "${DURATION:-30}" --seed "$RANDOM"
    echo "== $1"
    cat "$folder/bench.out"
}

# The warm-up of 35 s makes a run include the purging of the Paxos state.
fresh 3
on_starling 3
run fill --warmup 0 --duration 1
measure 'three nodes' 35
keys=8 measure 'three nodes, eight accounts' 1

fresh 1
on_starling 1
run fill --warmup 0 --duration 1
other=(--host "$other_address" --server-pid "$other_pid")
if [ -n "$other_address" ]; then
    target=("${other[@]}")
    run fill --warmup 0 --duration 1
    warm_up 'Cassandra' "$folder/fill.json" run fill
fi
for round in $(seq "${ROUNDS:-3}"); do
    on_starling 1
    measure "one node, round $round" 35
    if [ -n "$other_address" ]; then
        target=("${other[@]}")
        measure "Cassandra, round $round" 2
    fi
done
