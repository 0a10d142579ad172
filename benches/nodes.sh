# What the measurements with real nodes share. To be sourced, with the path of starling in $starling and the first three
# numbers of an own loopback network in $network.
folder=$(mktemp -d)
export STARLING_DEV_CA=$folder/ca STARLING_LOG=warn
declare -A pids=()
trap 'kill "${pids[@]}" 2>/dev/null || true; wait; rm -rf "$folder"' EXIT

start() { # NUMBER [DATA-FOLDER [ARGUMENT...]]
    local data=$folder/${2:-$1}
    : >"$folder/$1.out"
    "$starling" node --listen "$network.$1" --data-dir "$data" --seed "$network.${seed:-1}" --cluster-name measured "${@:3}" \
        >>"$folder/$1.out" 2>>"$folder/$1.err" &
    pids[$1]=$!
    for _ in $(seq $((10 * ${ready_s:-60}))); do
        if tail -n 1 "$folder/$1.out" | grep -q ready; then return; fi
        sleep 0.1
    done
    echo "node $1 is not ready after ${ready_s:-60} s" >&2
    exit 1
}

stop() { # all that run
    kill "${pids[@]}" 2>/dev/null || true
    wait "${pids[@]}" 2>/dev/null || true
    pids=()
}

fresh() { # NODES
    stop
    rm -rf "$folder"/[0-9]*
    for number in $(seq "$1"); do start "$number"; done
}

# Sets $target to the arguments of `starling bench` that name the running nodes.
on_starling() { # REPLICAS
    target=(--host "$network.1" --replication-factor "$1")
    for pid in "${pids[@]}"; do target+=(--server-pid "$pid"); done
}

# Waits until the nodes have been idle for three seconds: each uses less than 4% of a core, and together they have 2% more.
settle() {
    local before=0 now quiet=0 ticks_max=$((2 * ${#pids[@]} + 1))
    while [ $quiet -lt 6 ]; do
        sleep 0.5
        now=$(cat $(printf '/proc/%s/stat ' "${pids[@]}") | awk '{ ticks += $14 + $15 } END { print ticks }')
        if [ $((now - before)) -lt $ticks_max ]; then quiet=$((quiet + 1)); else quiet=0; fi
        before=$now
    done
}

write() { # NAME [ARGUMENT...]
    local name=$1
    shift
    "$starling" bench --host "$network.1" --replication-factor 3 --consistency "${consistency:-quorum}" --workload write "$@" \
        --json "$folder/run.json" >"$folder/bench.out" 2>&1 || { tail -n 3 "$folder/bench.out" >&2; exit 1; }
    python3 - "$name" "$folder/run.json" "$folder/bench.out" <<'PYTHON'
import json, re, statistics, sys
run = json.load(open(sys.argv[2]))
latency = run["latency_us"]["write"]
seconds = [int(us) for us in re.findall(r"^ *run .* p99 *(\d+) us", open(sys.argv[3]).read(), re.MULTILINE)]
print(f'{sys.argv[1]}: {run["throughput_per_s"]:.0f} writes/s, p50 {latency["p50"] / 1000:.1f} ms, '
      f'p99 {latency["p99"] / 1000:.1f} ms (of each second, median: {statistics.median(seconds) / 1000:.1f} ms), '
      f'{sum(run["failures"].values())} failures')
PYTHON
}

# A part of the throughput of the last run, in operations per second.
part_of_last() { # PART
    python3 -c 'import json, sys; print(int(float(sys.argv[1]) * json.load(open(sys.argv[2]))["throughput_per_s"]))' \
        "$1" "$folder/run.json"
}

# For how many milliseconds the JVM's optimising compiler has run or waited for a core. Prints 0 for a process that is no JVM.
compiling_ms() { # PID
    local thread
    for thread in $(grep -ls '^C2 Compiler' "/proc/$1"/task/*/comm || true); do cat "${thread%comm}schedstat" 2>/dev/null || true; done |
        awk '{ ns += $1 + $2 } END { printf "%.0f\n", ns / 1e6 }'
}

# Repeats a load in windows of 15 s until the server's CPU time per operation is level: none of the last three windows is more than
# 5% cheaper than the cheapest earlier window. A JVM needs minutes to compile its hot paths, and its cost can stay level meanwhile.
# So its compiler must also have been idle for most of the last window. Fails after ten minutes.
# The command must take the arguments of `starling bench`, and write JSON_FILE.
warm_up() { # NAME JSON_FILE COMMAND...
    local window costs=() pid before_ms=0 now_ms
    for window in $(seq 40); do
        "${@:3}" --skip-load --warmup 0 --duration 15 --seed $((1000 + window))
        costs+=("$(python3 -c 'import json, sys; print(round(json.load(open(sys.argv[1]))["server_cpu_us_per_operation"], 1))' "$2")")
        pid=$(python3 -c 'import json, sys; print(json.load(open(sys.argv[1]))["servers"][0]["pid"])' "$2")
        now_ms=$(compiling_ms "$pid")
        if [ $((now_ms - before_ms)) -lt 3000 ] &&
            python3 -c 'import sys; us = [float(cost) for cost in sys.argv[1:]]; sys.exit(len(us) < 4 or min(us[-3:]) < 0.95 * min(us[:-3]))' "${costs[@]}"; then
            echo "$1 is warm. CPU us in each window: ${costs[*]}"
            return
        fi
        before_ms=$now_ms
    done
    echo "$1 still gets faster after ten minutes: ${costs[*]}" >&2
    exit 1
}
