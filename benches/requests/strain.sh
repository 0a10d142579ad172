#!/usr/bin/env bash
# Nodes under strain: steady writes at half of saturation, three times too many requests, a frozen replica, scans, and data of 20
# times the memory (as root, with cgroups, and 35 GB of disk). Clients and nodes share the cores; with APART each have half of them.
# Usage: [ROUNDS=5] [APART=yes] benches/requests/strain.sh PATH_OF_STARLING [tail|overload|counts|frozen|scans|memory]...
set -euo pipefail
starling=$1
shift
network=127.0.80
source "$(dirname "$0")/../nodes.sh"
rounds=${ROUNDS:-5}
keys=1000000
client=("$starling")
if [ -n "${APART:-}" ]; then
    cores=$(nproc)
    taskset --pid --cpu-list "0-$((cores / 2 - 1))" $$ >/dev/null
    client=(taskset --cpu-list "$((cores / 2))-$((cores - 1))" "$starling")
fi

measure() { # NAME [ARGUMENT...]
    local name=$1 processes=() before
    before=$(head -n 1 /proc/stat)
    shift
    for pid in "${pids[@]}"; do processes+=(--server-pid "$pid"); done
    rm -f "$folder/run.json"
    # Operations that fail are among the results.
    "${client[@]}" bench --host "$network.1" --consistency quorum "$@" "${processes[@]}" --json "$folder/run.json" \
        >"$folder/bench.out" 2>&1 || [ -s "$folder/run.json" ] || { tail -n 3 "$folder/bench.out" >&2; exit 1; }
    python3 - "$name" "$folder/run.json" "$before" <<'PYTHON'
import json, sys
run = json.load(open(sys.argv[2]))
quantiles = lambda us: " ".join(f"{name} {us[name] / 1000:.1f}" for name in ("p50", "p99", "p99.9")) + " ms"
parts = [f'{run["throughput_per_s"]:.1f}/s', *(f"{kind} {quantiles(us)}" for kind, us in run["latency_us"].items())]
parts.append(f'CPU {run["server_cpu_us_per_operation"]:.1f} us, {max(one["resident_peak_bytes"] for one in run["servers"]) >> 20} MiB')
parts.append(f'pauses of the machine {quantiles(run["machine_wait_us"])}')
ticks = [int(now) - int(then) for now, then in zip(open("/proc/stat").readline().split()[1:9], sys.argv[3].split()[1:9])]
parts.append(f"steal time {ticks[7] / sum(ticks):.0%}")
parts += [f'loaded in {load["elapsed_s"]:.0f} s, {quantiles(load["latency_us"])}' for load in run["loads"]]
parts += [f"{run[name]} {name}" for name in ("missing", "given_up", "started_late") if run[name]]
if run["failures"]:
    parts.append(f'failed after {quantiles(run["failure_latency_us"])}: {run["failures"]}')
print(f"{sys.argv[1]}:", "; ".join(parts))
PYTHON
}

load() { # NAME WORKLOAD [ARGUMENT...]
    measure "$1" --keys $keys --replication-factor ${#pids[@]} --workload "${@:2}"
}

# Each operation at its own instant, and then in ticks, which cost the client and the nodes beside it fewer wake-ups.
both_ways() { # measure|load NAME [ARGUMENT...]
    "$@"
    "$1" "$2, in ticks" "${@:3}" --tick-us 500
}

of_tail() {
    for count in 1 3; do
        fresh $count
        load "$count nodes, saturated" write --in-flight 256 --warmup 2 --duration 10
        rate=$(part_of_last 0.5)
        for _ in $(seq "$rounds"); do both_ways load "half of that" write --rate "$rate" --in-flight 2000 --warmup 1 --duration 15; done
    done
}

# Slices cost nodes much more than the client, which could not send three times too many of anything cheaper.
of_overload() {
    local keys=100000
    for count in 1 3; do
        fresh $count
        for _ in $(seq "$rounds"); do
            load "$count nodes, saturated" slice --slice-rows 100 --in-flight 256 --warmup 1 --duration 4 ${loaded:+--skip-load}
            loaded=yes
            both_ways load "three times that" slice --slice-rows 100 --skip-load --rate "$(part_of_last 3)" --in-flight 30000 --warmup 0 --duration 10
        done
        loaded=
    done
}

# The same with answers of a few bytes, which the client has the time to read.
of_counts() {
    local keys=100000 counts=(--workload-file "$folder/counts.yaml")
    echo "{columns: {key: {type: bigint, distinct: 400}}, statements: {count: {share: 1,
        cql: 'SELECT count(*) FROM starling_bench.series WHERE key = :key'}}}" >"$folder/counts.yaml"
    for count in 1 3; do
        fresh $count
        load "filled" slice --partition-rows 250 --warmup 0 --duration 1
        for _ in $(seq "$rounds"); do
            measure "$count nodes, saturated" "${counts[@]}" --in-flight 256 --warmup 1 --duration 4
            both_ways measure "three times that" "${counts[@]}" --rate "$(part_of_last 3)" --in-flight 30000 --warmup 0 --duration 10
        done
    done
}

of_frozen() {
    local keys=100000 mixed=(mixed --mix write=50,read=50 --host "$network.2" --only-given-hosts --rate 4000 --in-flight 2000)
    fresh 3
    load "filled" read --warmup 0 --duration 1
    for _ in $(seq "$rounds"); do
        load "all three" "${mixed[@]}" --skip-load --warmup 1 --duration 8
        (sleep 1.5; kill -STOP "${pids[3]}"; sleep 8; kill -CONT "${pids[3]}") &
        load "one frozen" "${mixed[@]}" --skip-load --warmup 1 --duration 8
        wait $!
        settle
    done
}

of_scans() {
    fresh 1
    load "filled" read --warmup 0 --duration 1
    settle
    echo "statements: {count: {cql: 'SELECT count(*) FROM starling_bench.points', share: 1}}" >"$folder/count.yaml"
    echo "{columns: {start: {type: bigint}}, statements: {page: {share: 1,
        cql: 'SELECT key, value FROM starling_bench.points WHERE token(key) > :start LIMIT 5000'}}}" >"$folder/page.yaml"
    for _ in $(seq "$rounds"); do
        measure "count of $keys rows" --workload-file "$folder/count.yaml" --in-flight 1 --warmup 1 --duration 3
        measure "pages of 5000 rows" --workload-file "$folder/page.yaml" --in-flight 1 --warmup 1 --duration 3
        "$starling" bench engine --workload scan --keys $keys --warmup 1 --duration 3
    done
}

of_memory() {
    local memory_mib=${MEMORY_MIB:-1024} group=/sys/fs/cgroup/starling-strain-$$ limit=memory.max
    local keys=$((memory_mib * 21000))
    if [ -d /sys/fs/cgroup/memory ]; then group=/sys/fs/cgroup/memory/starling-strain-$$ limit=memory.limit_in_bytes; fi
    mkdir "$group"
    trap "stop; rmdir '$group'; rm -rf '$folder'" EXIT
    echo $((memory_mib << 20)) >"$group/$limit"
    disk_reads() { awk '{ print $1 }' "/sys/dev/block/$(stat -c %Hd:%Ld "$folder")/stat"; }
    STARLING_MEMORY_LIMIT=${memory_mib}MiB fresh 1
    echo "${pids[1]}" >"$group/cgroup.procs"
    load "filled" read --value-bytes 1000 --in-flight 256 --warmup 0 --duration 1
    settle
    load "warm-up" read --skip-load --in-flight 256 --warmup 0 --duration 10
    # Each round reads other rows than those before it, which are cached.
    for round in $(seq "$rounds"); do
        before=$(disk_reads)
        load "node" read --skip-load --in-flight 256 --warmup 0 --operations 100000 --seed $((round + 1))
        echo "$(($(disk_reads) - before)) reads of the disk for 100000 rows"
    done
    fresh 0
    (
        echo $BASHPID >"$group/cgroup.procs"
        exec "$starling" bench engine --workload read --keys $keys --value-bytes 1000 --readers 32 \
            --block-cache $((memory_mib * 6 / 16)) --warmup 10 --duration 20 --data-dir "$folder"
    ) &
    # Among those that an interruption stops.
    pids[1]=$!
    wait $!
}

[ $# -gt 0 ] || set -- tail overload counts frozen scans
for part in "$@"; do "of_$part"; done
