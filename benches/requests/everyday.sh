#!/usr/bin/env bash
# What a request costs far below saturation: context switches, system calls and CPU time of three nodes together, for each read and
# each synced write at QUORUM. With several binaries, they take turns. Needs `perf` with access to tracepoints.
# Usage: [RATE=1000] [ROUNDS=3] [DURATION=5] [WORKLOADS="read write"] benches/requests/everyday.sh STARLING...
set -euo pipefail
export network=127.0.89
folder=''
declare -A pids
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"
rate=${RATE:-1000}
events=context-switches,raw_syscalls:sys_enter,task-clock
for call in futex epoll_wait recvmmsg sendmsg write; do events+=,syscalls:sys_enter_$call; done

load() { # CLIENT WORKLOAD [ARGUMENT...]
    "$1" bench --host "$network.1" --replication-factor 3 --consistency quorum --keys 10000 --warmup 0 --workload "${@:2}" \
        >"$folder/bench.out" 2>&1 || { tail -n 3 "$folder/bench.out" >&2; exit 1; }
}

measure() { # CLIENT WORKLOAD
    local duration=${DURATION:-5} running="${pids[*]}" client
    load "$1" "$2" --skip-load --rate "$rate" --duration $((duration + 2)) --json "$folder/run.json" &
    client=$!
    sleep 1
    perf stat -x, -o "$folder/perf.csv" -e "$events" -p "${running// /,}" -- sleep "$duration"
    wait "$client"
    # The counts are divided by the number of requests that were due.
    [ "$(part_of_last 1.03)" -ge "$rate" ] || { echo "$starling does not keep up with $rate requests per second" >&2; exit 1; }
    awk -F, -v name="$starling, $2" -v requests=$((rate * duration)) '
        $3 == "context-switches" { switches = $1 / requests }
        $3 == "raw_syscalls:sys_enter" { calls = $1 / requests }
        $3 == "task-clock" { cpu_us = 1000 * $1 / requests }
        sub(/^syscalls:sys_enter_/, "", $3) { kinds = kinds sprintf(" %s %.1f", $3, $1 / requests) }
        END { printf "%s: %.0f us of CPU time, %.1f context switches, %.1f system calls:%s\n", name, cpu_us, switches, calls, kinds }
    ' "$folder/perf.csv"
}

for _ in $(seq "${ROUNDS:-3}"); do
    for starling in "$@"; do
        fresh 3
        load "$1" read --operations 1000
        settle
        for workload in ${WORKLOADS:-read write}; do measure "$1" "$workload"; done
    done
done
