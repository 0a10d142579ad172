#!/usr/bin/env bash
# What conditional writes and counter updates cost. The runs of a comparison alternate, and the figures are medians.
#   1. Three nodes: server CPU time of an uncontended conditional write, against a QUORUM write plus a QUORUM read.
#   2. Three nodes: the rate of 100 clients on one partition, against the rate of one client without contention.
#   3. One node: server CPU time of a conditional write and of a counter update. With ADDRESS and PID, also that of another
#      CQL database that already runs on this machine. Its keyspace starling_bench is filled, and dropped at the end.
# Usage: [ROUNDS=5] [DURATION=4] [KEYS=100000] [WARMUP=90] [SYNC=batch] benches/transactions.sh STARLING [ADDRESS PID]
# WARMUP is for the other database: a JVM takes that many seconds to compile its hot paths.
# SYNC is Starling's commitlog_sync. Conditional writes and counter updates are synced under both values.
set -euo pipefail
starling=$1
other_address=${2:-}
other_pid=${2:+${3:?the process id of the other database is missing}}
export network=127.0.86 STARLING_COMMITLOG_SYNC=${SYNC:-batch}
folder=''
declare -A pids
# shellcheck source=/dev/null
source "$(dirname "$0")/nodes.sh"
target=()

on_starling() { # REPLICAS
    target=(--host "$network.1" --replication-factor "$1")
    for pid in "${pids[@]}"; do target+=(--server-pid "$pid"); done
}

on_other() {
    target=(--host "$other_address" --server-pid "$other_pid")
}

run() { # FILE WORKLOAD [ARGUMENT...]
    "$starling" bench "${target[@]}" --consistency quorum --keys "${KEYS:-100000}" --json "$folder/$1.json" \
        --workload "${@:2}" >"$folder/bench.out" 2>&1 || { tail -n 3 "$folder/bench.out" >&2; exit 1; }
}

fill() { # WORKLOAD [SECONDS]
    run fill "$1" --warmup 0 --duration "${2:-1}"
}

measure() { # NAME ROUND WORKLOAD [ARGUMENT...]
    settle
    run "result-$1-$2" "${@:3}" --skip-load --warmup 1 --duration "${DURATION:-4}" --seed "$2"
}

fresh 3
on_starling 3
for workload in read conditional; do fill $workload; done
for round in $(seq "${ROUNDS:-5}"); do
    for workload in write read conditional; do measure "three-$workload" "$round" $workload; done
    measure alone "$round" conditional --in-flight 1
    measure contended "$round" conditional-contended --in-flight 100
done

fresh 1
for workload in conditional counter; do
    on_starling 1
    fill $workload
    if [ -n "$other_address" ]; then
        on_other
        fill $workload "${WARMUP:-90}"
    fi
    for round in $(seq "${ROUNDS:-5}"); do
        on_starling 1
        measure "one-$workload" "$round" $workload
        if [ -n "$other_address" ]; then
            on_other
            measure "other-$workload" "$round" $workload
        fi
    done
done
if [ -n "$other_address" ]; then run fill write --warmup 0 --operations 1 --drop-keyspace; fi
python3 "$(dirname "$0")/transactions_ratios.py" "$folder"
