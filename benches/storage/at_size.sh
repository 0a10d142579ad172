#!/usr/bin/env bash
# Loads far more data than one node has memory, restarts the node, and runs reads and writes at half of saturation. Prints a line for each
# minute. Fails if a request fails.
# Usage: [GB=20] [MEMORY_MIB=1024] [MINUTES=20] benches/storage/at_size.sh STARLING [ADDRESS PID]
# With ADDRESS and PID it measures that Cassandra node, whose memory you have to limit yourself. Otherwise it needs the right to create a cgroup.
set -euo pipefail
export STARLING_COMMITLOG_SYNC=periodic
starling=$1 address=${2:-127.0.89.1} pid=${3:-} memory_bytes=$((${MEMORY_MIB:-1024} << 20)) rows=$((${GB:-20} * 1000000))
directory=$(mktemp -d) cgroup='' node=''
export STARLING_DEV_CA=$directory/ca STARLING_LOG=warn

stop() {
    if [[ $node ]]; then kill "$node" && wait "$node"; fi
    node=''
}
trap 'stop || true; rm -rf "$directory"; if [[ $cgroup ]]; then rmdir "$cgroup"; fi' EXIT

# Replaces this process by a command within the memory limit. Version 2 of cgroups needs systemd for that.
confined() {
    if [[ -z $cgroup ]]; then exec systemd-run --user --quiet --scope -p "MemoryMax=$memory_bytes" "$@"; fi
    echo "$BASHPID" >"$cgroup/cgroup.procs"
    exec "$@"
}

start() {
    local began_ms
    began_ms=$(date +%s%3N)
    : >"$directory/node.out"
    confined "$starling" node --listen "$address" --data-dir "$directory/data" >>"$directory/node.out" &
    node=$! pid=$!
    until grep -q ready "$directory/node.out"; do
        kill -0 "$node"
        sleep 0.05
    done
    echo "ready after $(($(date +%s%3N) - began_ms)) ms"
}

# The server's CPU seconds, bytes written to the disk, and seconds of write stalls so far. Only Starling reports stalls.
counters() {
    awk -v hz="$(getconf CLK_TCK)" '{ sub(/.*\) /, ""); printf "%f ", ($12 + $13) / hz }' "/proc/$pid/stat"
    awk '$1 == "write_bytes:" { printf "%s ", $2 }' "/proc/$pid/io"
    if [[ -z $node ]]; then echo nan; else
        curl -fsS --noproxy '*' "http://$address:9180/metrics" | awk '$1 == "starling_engine_stalled_seconds_total" { print $2 }'
    fi
}

measure() { # NAME ARGUMENT...
    local before=$after
    "$starling" bench --host "$address" --workload mixed --mix write=50,read=50 --keys "$rows" --value-bytes 1000 --warmup 0 "${@:2}" \
        --json "$directory/run.json" >"$directory/bench.out" 2>&1 || { tail -n 3 "$directory/bench.out" >&2 && exit 1; }
    after=$(counters)
    python3 "$(dirname "$0")/at_size_line.py" "$1" "$directory/run.json" "$before" "$after" "$rows"
}

if [[ -z $pid ]]; then
    if [[ -d /sys/fs/cgroup/memory ]]; then
        cgroup=$(mktemp -d "/sys/fs/cgroup/memory$(awk -F: '$2 == "memory" { print $3 }' /proc/self/cgroup)/starling-XXXX")
        echo "$memory_bytes" >"$cgroup/memory.limit_in_bytes"
    fi
    start
fi
after=$(counters)
measure load --duration 1
if [[ $node ]]; then
    stop
    start
    after=$(counters)
fi
measure saturation --skip-load --duration 60 --in-flight 128
rate=$(python3 -c 'import json, sys; print(int(json.load(sys.stdin)["throughput_per_s"] / 2))' <"$directory/run.json")
for minute in $(seq "${MINUTES:-20}"); do
    measure "minute $minute" --skip-load --duration 60 --rate "$rate" --in-flight 2048 --seed $((1000 + minute))
done
