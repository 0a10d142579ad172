#!/usr/bin/env bash
# Compares one node of Starling with one node of another CQL database, which already runs on this machine. The two take turns.
# WARNING: the script fills and drops the keyspace starling_bench of the other database.
#
# Usage: [SHAPES="SHAPE..."] [ROUNDS=N] [DURATION=SECONDS] [SYNC=periodic] benches/requests/peer.sh STARLING ADDRESS PID
# ADDRESS and PID identify the other database. SYNC is Starling's commitlog_sync, and should be the same as the other database's.
# Before each workload, the other database is warmed up until its CPU time per operation is level. Starling gets 15 s.
#
# Without SHAPES, the script measures reads and writes of single rows: the server's CPU time per operation at saturation, and the
# p99 during 4 s at half of that rate. The defaults are ROUNDS=5 and DURATION=20.
#
# With SHAPES, such as "slice newest documents ycsb-a time-series", it measures each shape with 64 requests in flight on one
# connection, and ends with a Markdown table of the medians. A shape is the name of a workload or the path of a .yaml workload file
# that uses the keyspace starling_bench. `slice` reads 100 of 1,000 rows, and Starling also runs it on eight connections.
# The defaults are ROUNDS=3 and DURATION=10.
#
# What is counted: after each run, the script waits until the database is idle, so that its compactions do not disturb
# the other database. The CPU time per operation is the user and system time of the whole server process, from the start of the run
# until the server is idle. So it includes the flushes and compactions that outlast the run. It does not include the later flush of
# data that is still in a memtable. The rate covers only the run, which starts without a compaction backlog. Raise DURATION to
# measure a rate that the database can sustain.
set -euo pipefail
starling=${1:?usage: benches/requests/peer.sh STARLING ADDRESS PID}
export network=127.0.85
declare folder
declare -A pids
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"
STARLING_COMMITLOG_SYNC=${SYNC:-periodic} fresh 1
declare -A hosts=([starling]=$network.1 [other]=$2) processes=([starling]=${pids[1]} [other]=$3)

run() { # SERVER ARGUMENT...
    "$starling" bench --host "${hosts[$1]}" --server-pid "${processes[$1]}" "${@:2}" \
        --json "$folder/run.json" >"$folder/bench.out" 2>&1 || { tail -n 3 "$folder/bench.out" >&2; exit 1; }
}

drop_keyspace() { # SERVER
    run "$1" --workload write --warmup 0 --operations 1 --timeout-ms 60000 --drop-keyspace
}

measure() { # NAME SERVER WORKLOAD [ARGUMENT...]
    run "$2" --keys 1000000 --workload "${@:3}" --skip-load --warmup 1 --duration 4
    python3 - "$2 $3, $1" "$3" "$folder/run.json" <<'PYTHON'
import json, sys
run = json.load(open(sys.argv[3]))
assert not run["failures"] and not run["missing"], (run["failures"], run["missing"])
print(f'{sys.argv[1]}: {run["throughput_per_s"]:.0f}/s, CPU {run["server_cpu_us_per_operation"]:.1f} us, '
      f'p99 {run["latency_us"][sys.argv[2]]["p99"] / 1000:.1f} ms, {run["servers"][0]["resident_peak_bytes"] >> 20} MiB')
PYTHON
}

# Loads the data into both databases, and warms them up. A cold JVM is slow, so the timeout is long.
prepare() { # NAME ARGUMENT...
    run starling "${@:2}" --timeout-ms 60000 --warmup 0 --duration 15
    wait_until_idle starling
    run other "${@:2}" --timeout-ms 60000 --warmup 0 --duration 1
    warm_up "other, $1," "$folder/run.json" run other "${@:2}" --timeout-ms 60000
    wait_until_idle other
}

compare_single_rows() {
    local workload server round half
    for workload in read write; do
        prepare $workload --keys 1000000 --workload $workload --in-flight 128
        for round in $(seq "${ROUNDS:-5}"); do
            for server in starling other; do
                # Each run has keys of its own: those of the last one would all be cached.
                DURATION=${DURATION:-20} measure_shape $workload $server 1 --keys 1000000 --workload $workload --in-flight 128 --seed $((3 * round))
                half=(--rate "$(part_of_last 0.5)" --in-flight 2000)
                measure "half of that" $server $workload "${half[@]}" --seed $((3 * round + 1))
                wait_until_idle $server
            done
        done
    done
    drop_keyspace other
}

# Prints the CPU time that the server has used so far, in hundredths of a second.
cpu_ticks() { # SERVER
    sed 's/.*) //' "/proc/${processes[$1]}/stat" | awk '{ print $12 + $13 }'
}

# Waits until the server has used less than 15% of a core for three seconds in a row, and its files are written to the disk. An
# idle Cassandra uses about 5%.
# Sets idle_ticks to the server's CPU time at the start of those three seconds.
wait_until_idle() { # SERVER
    local before now quiet=0 deadline=$((SECONDS + 600))
    before=$(cpu_ticks "$1")
    idle_ticks=$before
    while [ $quiet -lt 3 ]; do
        [ $SECONDS -lt $deadline ] || { echo "$1 is still busy after ten minutes" >&2; exit 1; }
        sleep 1
        now=$(cpu_ticks "$1")
        if [ $((now - before)) -lt 15 ]; then quiet=$((quiet + 1)); else quiet=0 idle_ticks=$now; fi
        before=$now
    done
    sync
}

measure_shape() { # SHAPE SERVER CONNECTIONS ARGUMENT...
    local start_ticks
    start_ticks=$(cpu_ticks "$2")
    # Without a warm-up of its own, the run reports every operation that the CPU time is spent on.
    run "$2" "${@:4}" --connections "$3" --skip-load --warmup 0 --duration "${DURATION:-10}"
    wait_until_idle "$2"
    python3 "$(dirname "$0")/peer_shapes.py" record "$folder/rounds" "$folder/run.json" "$1" "$2" $((idle_ticks - start_ticks))
}

compare_shape() { # SHAPE
    local server round load=(--in-flight 64)
    case $1 in
        slice) load+=(--workload slice --partition-rows 1000 --slice-rows 100) ;;
        *.yaml) load+=(--workload-file "$1") ;;
        *) load+=(--workload "$1") ;;
    esac
    prepare "$1" "${load[@]}"
    for round in $(seq "${ROUNDS:-3}"); do
        # Both databases get the same keys, and each round gets new keys.
        for server in starling other; do measure_shape "$1" $server 1 "${load[@]}" --seed $((2 * round)); done
        if [ "$1" = slice ]; then measure_shape "$1" starling 8 "${load[@]}" --seed $((2 * round + 1)); fi
    done
    for server in starling other; do drop_keyspace $server; done
    for server in starling other; do wait_until_idle $server; done
}

if [ -z "${SHAPES:-}" ]; then
    compare_single_rows
else
    # An interrupted run may have left its data.
    drop_keyspace other
    wait_until_idle other
    for shape in $SHAPES; do compare_shape "$shape"; done
fi
python3 "$(dirname "$0")/peer_shapes.py" table "$folder/rounds"
