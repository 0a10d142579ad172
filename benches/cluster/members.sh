#!/usr/bin/env bash
# A fourth node joins three and leaves again (replication factor 3, QUORUM). Prints how long that takes, how fast the data
# moves, and the latency and the failed requests meanwhile. CASES chooses among these loads:
#   idle       no load
#   paced      RATE writes per second; 30% of saturation if no RATE is given
#   a number   so many writes per second
#   saturated  32 writes in flight
#   second     only a second node joins the first, and copies all data. It also prints the CPU time of the first repair
# The data is loaded into one node and compacted, and each move begins when the compactions after the last move have ended.
# With FRESH=1, it is written to three nodes instead, and not compacted.
# With READINGS, it is a time series of so many rows. LOADED names a directory that keeps the first node's data for further runs.
# With VERIFY=1, each move is followed by `repair --verify`, and the script fails if replicas have differed after a move without load.
# Usage: [CASES="idle paced saturated"] [KEYS=14000000] [VALUE_BYTES=200] [BASELINE_S=20] benches/cluster/members.sh STARLING [RATE]
set -euo pipefail
starling=${1:?usage: benches/cluster/members.sh STARLING [RATE]}
read -r -a cases <<<"${CASES:-idle paced saturated}"
for name in "${cases[@]}"; do
    [[ $name =~ ^(idle|paced|saturated|second|[0-9]+)$ ]] || { echo "CASES: $name is none of idle, paced, saturated, second, and no number" >&2; exit 2; }
done
network=127.0.79
# The time limit of a join, and of a load.
ready_s=900
# The load begins this long before a join or a decommission, and ends this long after it.
readonly MARGIN_S=3
declare folder keys
declare -a data
declare -A pids
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"
# shellcheck source=/dev/null
source "$(dirname "$0")/loaded.sh"

# The bytes that have been streamed to these nodes.
received() { # NUMBER...
    metric_sum starling_stream_received_bytes_total "$@"
}

# These set $bytes to the amount that was streamed.
join_second() {
    start 2
    bytes=$(received 2)
}

repair_second() {
    admin 2 repair
    settle
}

join_fourth() {
    start 4
    bytes=$(received 4)
}

decommission_fourth() {
    local before
    before=$(received 1 2 3)
    admin 4 decommission
    bytes=$(($(received 1 2 3) - before))
}

# Runs one of those, prints its duration and its rate, and sets $began and $ended.
timed() { # NAME FUNCTION
    local before_s
    before_s=$(cpu_s)
    began=$(date +%s.%N)
    "$2"
    ended=$(date +%s.%N)
    awk -v name="$1" -v began="$began" -v ended="$ended" -v bytes="$bytes" -v before="$before_s" -v after="$(cpu_s)" 'BEGIN {
        printf "%s: %.0f MB in %.1f s, %.1f MB/s, %.1f s of CPU time\n", name, bytes / 1e6, ended - began,
            bytes / 1e6 / (ended - began), after - before }'
}

# As `timed`, under a load with these arguments of `starling bench`. Without arguments there is no load.
measure() { # NAME FUNCTION [ARGUMENT...]
    if [ $# = 2 ]; then
        timed "$@"
        return
    fi
    rm -f "$folder/stop"
    "$starling" bench --host "$network.1" --consistency quorum --workload write "${data[@]}" "${@:3}" --warmup 0 \
        --duration "$ready_s" --stop-file "$folder/stop" --json "$folder/run.json" >"$folder/bench.out" 2>&1 &
    pids["load"]=$!
    sleep "$MARGIN_S"
    timed "$1" "$2"
    sleep "$MARGIN_S"
    touch "$folder/stop"
    wait "${pids["load"]}" || { tail -n 3 "$folder/bench.out" >&2; exit 1; }
    unset 'pids[load]'
    python3 "$(dirname "$0")/members_latency.py" "$folder/run.json" "$folder/baseline.json" "$began" "$ended"
}

if [ -n "${FRESH:-}" ]; then
    fresh 3
    write "loading" "${data[@]}" --warmup 0 --operations "$keys"
else
    load_first
    sync
    start 1
    du --total --block-size=MB "$folder"/1/*.sst | awk 'END { print "data files of the first node: " $1 }'
    timed "join, second" join_second
    timed "first repair" repair_second
    if [ "${cases[*]}" = second ]; then
        VERIFY=1 verify 0 2 1
        exit
    fi
    start 3
    admin 3 repair
fi
write "saturation" "${data[@]}" --warmup 2 --duration 5
status=0
rate=${2:-$(part_of_last 0.3)}
for name in "${cases[@]}"; do
    case $name in
        second) continue ;;
        idle) load=() ;;
        paced) load=(--rate "$rate") ;;
        saturated) load=(--in-flight 32) ;;
        *) load=(--rate "$name") ;;
    esac
    if [ "$name" = idle ]; then
        # Lets the compactions of the preceding writes end.
        sleep "${BASELINE_S:-20}"
    else
        write "three nodes, $name" "${data[@]}" "${load[@]}" --warmup 2 --duration "${BASELINE_S:-20}"
        cp "$folder/run.json" "$folder/baseline.json"
    fi
    rows_before=$(repaired_rows 1 2 3)
    measure "join, $name" join_fourth "${load[@]}"
    had_writes=${load[*]} verify "$rows_before" 4 1 2 3 || status=1
    if [ -z "${FRESH:-}" ]; then settle; fi
    rows_before=$(repaired_rows 1 2 3)
    measure "decommission, $name" decommission_fourth "${load[@]}"
    # A decommissioned node exits by itself. It writes to its directory until then.
    wait "${pids[4]}" || echo "the decommissioned node has exited with status $?" >&2
    unset 'pids[4]'
    rm -rf "${folder:?}/4"
    had_writes=${load[*]} verify "$rows_before" 1 2 3 || status=1
    if [ -z "${FRESH:-}" ] && [ "$name" != "${cases[-1]}" ]; then settle; fi
done
[ "$status" = 0 ]
