#!/usr/bin/env bash
# One node beside one of another CQL database, which runs on this machine already: server CPU time per operation at saturation, and
# the p99 at half of that rate, in turns. Writes to and in the end drops that database's keyspace starling_bench.
# Usage: [ROUNDS=5] [WARMUP=90] [SYNC=periodic] benches/peer.sh PATH_OF_STARLING ADDRESS_OF_THE_OTHER ITS_PID
set -euo pipefail
starling=$1
network=127.0.85
source "$(dirname "$0")/nodes.sh"
# Like the other's commitlog_sync.
STARLING_COMMITLOG_SYNC=${SYNC:-periodic} fresh 1
declare -A hosts=([starling]=$network.1 [other]=$2) processes=([starling]=${pids[1]} [other]=$3)

run() { # SERVER WORKLOAD [ARGUMENT...]
    "$starling" bench --host "${hosts[$1]}" --server-pid "${processes[$1]}" --keys 1000000 --workload "${@:2}" \
        --json "$folder/run.json" >"$folder/bench.out" 2>&1 || { tail -n 3 "$folder/bench.out" >&2; exit 1; }
}

measure() { # NAME SERVER WORKLOAD [ARGUMENT...]
    run "${@:2}" --skip-load --warmup 1 --duration 4
    python3 - "$2 $3, $1" "$3" "$folder/run.json" <<'PYTHON'
import json, sys
run = json.load(open(sys.argv[3]))
assert not run["failures"] and not run["missing"], (run["failures"], run["missing"])
print(f'{sys.argv[1]}: {run["throughput_per_s"]:.0f}/s, CPU {run["server_cpu_us_per_operation"]:.1f} us, '
      f'p99 {run["latency_us"][sys.argv[2]]["p99"] / 1000:.1f} ms, {run["servers"][0]["resident_peak_bytes"] >> 20} MiB')
PYTHON
}

for workload in read write; do
    # A JVM takes this long to compile its hot paths.
    for server in starling other; do run $server $workload --in-flight 128 --warmup 0 --duration "${WARMUP:-90}"; done
    for round in $(seq "${ROUNDS:-5}"); do
        for server in starling other; do
            # Each run has keys of its own: those of the last one would all be cached.
            measure saturated $server $workload --in-flight 128 --seed $((3 * round))
            half=(--rate "$(part_of_last 0.5)" --in-flight 2000)
            measure "half of that" $server $workload "${half[@]}" --seed $((3 * round + 1))
            measure "half, in ticks" $server $workload "${half[@]}" --tick-us 500 --seed $((3 * round + 2))
        done
    done
done
run other write --warmup 0 --operations 1 --drop-keyspace
