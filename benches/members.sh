#!/usr/bin/env bash
# A fourth node joins three and leaves again (replication factor 3, QUORUM): once on an idle cluster, and once under writes at
# RATE per second. Prints how long that takes, how fast the data moves, and the latency during that time only.
# RATE is 30% of saturation if none is given. LOAD_S is the length of each load; the script fails if a join or a decommission
# takes longer than its load.
# Usage: [LOAD_S=120] benches/members.sh PATH_OF_STARLING [RATE]
set -euo pipefail
starling=$1
network=127.0.79
ready_s=300
load_s=${LOAD_S:-120}
# The load runs this long before a join or a decommission, so that the nodes know its usual latency.
lead_s=20
source "$(dirname "$0")/nodes.sh"

# The bytes that have been streamed to these nodes.
received() { # NUMBER...
    for number in "$@"; do curl --silent --fail "http://$network.$number:9180/metrics"; done |
        awk '/^starling_stream_received_bytes_total/ { bytes += $2 } END { printf "%.0f\n", bytes }'
}

# Both set $bytes to the amount that was streamed.
join_fourth() {
    start 4
    bytes=$(received 4)
}

decommission_fourth() {
    local before
    before=$(received 1 2 3)
    "$starling" admin --host "$network.4" decommission >/dev/null
    bytes=$(($(received 1 2 3) - before))
}

# Runs one of those two, prints its duration and its rate, and sets $began and $ended.
timed() { # NAME FUNCTION
    began=$(date +%s.%N)
    "$2"
    ended=$(date +%s.%N)
    awk -v name="$1" -v began="$began" -v ended="$ended" -v bytes="$bytes" 'BEGIN {
        printf "%s: %.0f MB in %.1f s, %.1f MB/s\n", name, bytes / 1e6, ended - began, bytes / 1e6 / (ended - began) }'
}

# Prints the latency of the last load between $began and $ended, relative to the load on three nodes.
latency_meanwhile() { # NAME
    python3 - "$1" "$folder/run.json" "$folder/baseline.json" "$began" "$ended" <<'PYTHON'
import json, os, statistics, sys

name, began, ended = sys.argv[1], float(sys.argv[4]), float(sys.argv[5])
run, baseline = (json.load(open(path)) for path in sys.argv[2:4])
QUANTILES = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99.9": 0.999, "max": 1.0}


def count_up_to(second, limit_us):
    """The number of a second's writes that took at most this long, interpolated between its quantiles."""
    lower_us, lower = 0, 0.0
    for key, upper in QUANTILES.items():
        if limit_us < second[key]:
            return second["count"] * (lower + (upper - lower) * (limit_us - lower_us) / (second[key] - lower_us))
        lower_us, lower = second[key], upper
    return second["count"]


def p99s_ms(samples):
    """The p99 of all writes of these seconds, and the median of each second's p99."""
    seconds = [sample["latency_us"]["write"] for sample in samples if "write" in sample["latency_us"]]
    rank = 0.99 * sum(second["count"] for second in seconds)
    low_us, high_us = 0, max(second["max"] for second in seconds)
    while high_us - low_us > 1:
        middle_us = (low_us + high_us) / 2
        if sum(count_up_to(second, middle_us) for second in seconds) < rank:
            low_us = middle_us
        else:
            high_us = middle_us
    return high_us / 1000, statistics.median(second["p99"] for second in seconds) / 1000


# The file is written when the load ends.
load_ended = os.path.getmtime(sys.argv[2])
if ended > load_ended:
    sys.exit(f"{name}: the load ended {ended - load_ended:.0f} s too early; raise LOAD_S")
origin = load_ended - run["elapsed_s"]
samples = [one for one in run["samples"] if began < origin + one["end_s"] < ended + one["length_s"]]
(p99, median), (usual_p99, usual_median) = p99s_ms(samples), p99s_ms(baseline["samples"])
print(f"{name}, meanwhile: p99 {p99:.1f} ms, {p99 / usual_p99:.2f} times {usual_p99:.1f} ms "
      f"(of each second, median: {median:.1f} ms, {median / usual_median:.2f} times {usual_median:.1f} ms), "
      f"{sum(one['failures'] for one in samples)} failures")
PYTHON
}

under_load() { # NAME FUNCTION
    write "$1" "${data[@]}" --rate "$rate" --warmup 2 --duration "$load_s" >/dev/null &
    local load=$!
    sleep "$lead_s"
    timed "$1" "$2"
    wait "$load"
    latency_meanwhile "$1"
}

data=(--keys 400000 --value-bytes 2000)
for number in 1 2 3; do start $number; done
write "as fast as it goes" "${data[@]}" --warmup 0 --operations 400000
rate=${2:-$(part_of_last 0.3)}
write "three nodes" "${data[@]}" --rate "$rate" --warmup 2 --duration 90
cp "$folder/run.json" "$folder/baseline.json"
timed "joins, idle" join_fourth
timed "leaves, idle" decommission_fourth
# A decommissioned node exits by itself, with status 1. It writes to its directory until then.
wait "${pids[4]}" || true
rm -rf "${folder:?}/4"
under_load "joins" join_fourth
under_load "leaves" decommission_fourth
