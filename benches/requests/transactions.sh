#!/usr/bin/env bash
# What conditional writes and counter updates cost. The runs of a comparison alternate, and the figures are medians.
#   1. Three nodes: server CPU time of an uncontended conditional write, against a QUORUM write plus a QUORUM read.
#   2. Three nodes: the rate of 100 clients on one partition, against the rate of one client without contention.
#   3. One node: server CPU time of a conditional write and of a counter update. With ADDRESS and PID, also that of another
#      CQL database that already runs on this machine. Its keyspace starling_bench is filled, and dropped at the end.
# Usage: [ROUNDS=3] [DURATION=30] [KEYS=100000] [SYNC=batch] benches/requests/transactions.sh STARLING [ADDRESS PID]
# ONE_NODE=1 skips the runs on three nodes.
# A measured run of conditional writes follows 35 s of the same load, so that it includes the purging of the Paxos state.
# The other database is warmed up until its CPU time per operation is level.
# SYNC is Starling's commitlog_sync. Conditional writes and counter updates are synced under both values.
set -euo pipefail
starling=$1
other_address=${2:-}
other_pid=${2:+${3:?the process id of the other database is missing}}
export network=127.0.86 STARLING_COMMITLOG_SYNC=${SYNC:-batch}
folder=''
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"
target=()

on_other() {
    target=(--host "$other_address" --server-pid "$other_pid")
}

run() { # FILE WORKLOAD [ARGUMENT...]
    "$starling" bench "${target[@]}" --consistency quorum --keys "${KEYS:-100000}" --json "$folder/$1.json" \
        --workload "${@:2}" >"$folder/bench.out" 2>&1 || { tail -n 3 "$folder/bench.out" >&2; exit 1; }
}

fill() { # WORKLOAD
    run fill "$1" --warmup 0 --duration 1
}

measure() { # NAME ROUND WARMUP DURATION WORKLOAD [ARGUMENT...]
    run "result-$1-$2" "${@:5}" --skip-load --warmup "$3" --duration "$4" --seed "$2"
}

duration=${DURATION:-30}
for round in $(seq "${ROUNDS:-3}"); do
    if [ -n "${ONE_NODE:-}" ]; then break; fi
    # New nodes, so that the plain requests do not pay for the purging of the last round's state.
    fresh 3
    on_starling 3
    fill read
    for workload in read write; do
        settle
        measure "three-$workload" "$round" 2 "$duration" $workload
    done
    fill conditional
    measure three-conditional "$round" 35 "$duration" conditional
    measure alone "$round" 1 4 conditional --in-flight 1
    measure contended "$round" 1 4 conditional-contended --in-flight 100
done

for workload in conditional counter; do
    fresh 1
    on_starling 1
    fill $workload
    if [ -n "$other_address" ]; then
        on_other
        fill $workload
        warm_up "other, $workload," "$folder/fill.json" run fill $workload
    fi
    for round in $(seq "${ROUNDS:-3}"); do
        on_starling 1
        measure "one-$workload" "$round" "$([ $workload = conditional ] && echo 35 || echo 2)" "$duration" $workload
        if [ -n "$other_address" ]; then
            on_other
            measure "other-$workload" "$round" 2 "$duration" $workload
        fi
    done
done
if [ -n "$other_address" ]; then run fill write --warmup 0 --operations 1 --drop-keyspace; fi
python3 "$(dirname "$0")/transactions_ratios.py" "$folder"
