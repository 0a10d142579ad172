#!/usr/bin/env bash
# How often values of 20 to 60 kB go to the disk, and how much space they take: loads 400 MB, and then overwrites 600 MB at random in each round.
# Usage: [ROUNDS=4] benches/storage/large_values.sh STARLING
set -euo pipefail
export starling=$1 network=${NETWORK:-127.0.92} STARLING_COMMITLOG_SYNC=periodic
declare -A pids
declare folder
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"

fresh 1
grep -v '^  get:' "$(dirname "$0")/../shapes/documents.yaml" >"$folder/writes.yaml"
arguments=(--warmup 0 --rate 1000 --duration 15)
for round in $(seq "${ROUNDS:-4}"); do
    "$starling" bench --host "$network.1" --workload-file "$folder/writes.yaml" --seed "$round" "${arguments[@]}" >"$folder/bench.out" 2>&1 ||
        { tail -n 3 "$folder/bench.out" >&2 && exit 1; }
    if [[ $round == 1 ]]; then arguments+=(--skip-load); fi
    "$starling" admin --host "$network.1" flush >/dev/null
    settle
    # The commit log has each value once.
    curl -fsS --noproxy '*' "http://$network.1:9180/metrics" | cat - "/proc/${pids[1]}/io" | awk '{ value[$1] = $2 } END {
        values = value["starling_engine_wal_written_bytes_total"]
        printf "after %.0f MB: %.2f bytes written for each byte, %.0f MB of data files, %.1f CPU seconds\n", values / 1e6,
            value["write_bytes:"] / values, value["starling_engine_sst_bytes"] / 1e6, value["starling_process_cpu_seconds_total"] }'
done
