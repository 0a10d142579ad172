#!/usr/bin/env bash
# Compares two binaries on one workload, and says which figures differ by more than the runs scatter. The binaries take turns,
# each run has fresh nodes, and AFTER generates the load for both. Further arguments go to `starling bench`.
# The script runs as many rounds as fit into LIMIT_S seconds, and fails if those are fewer than three.
# Usage: [NODES=1] [DURATION=6] [LIMIT_S=170] benches/compare.sh BEFORE AFTER [--workload ycsb-a ...]
set -euo pipefail
[ $# -ge 2 ] || { echo 'usage: benches/compare.sh BEFORE AFTER [ARGUMENT OF starling bench...]' >&2; exit 2; }
declare -A binaries=([before]=$1 [after]=$2) results=() pids
declare folder
shift 2
network=127.0.98
limit_s=${LIMIT_S:-170}
readonly ROUNDS_MIN=3
for binary in "${binaries[@]}"; do "$binary" --version >/dev/null; done
# shellcheck source=/dev/null
source "$(dirname "$0")/nodes.sh"

measure() { # SIDE [ARGUMENT...]
    local result=$folder/$1-$round.json
    starling=${binaries[$1]} fresh "${NODES:-1}"
    "${binaries[after]}" bench --host "$network.1" --warmup 2 --duration "${DURATION:-6}" --json "$result" \
        "${pids[@]/#/--server-pid=}" "${@:2}" >"$folder/bench.out" 2>&1 || { tail "$folder/bench.out" >&2; exit 1; }
    results[$1]+=,$result
}

for ((round = 1; ; round++)); do
    # The order alternates, so that a machine that gets slower or faster favours neither binary.
    if ((round % 2)); then order=(before after); else order=(after before); fi
    for side in "${order[@]}"; do measure "$side" "$@"; done
    echo "round $round has ended after $SECONDS s" >&2
    if ((SECONDS + SECONDS / round > limit_s)); then break; fi
done
if ((round < ROUNDS_MIN)); then
    echo "$ROUNDS_MIN rounds do not fit into $limit_s s: load less data, or raise LIMIT_S" >&2
    exit 1
fi
"${binaries[after]}" bench compare "${results[before]#,}" "${results[after]#,}"
