#!/usr/bin/env bash
# Three nodes (replication factor 3, QUORUM) under writes at a part of saturation (a half): latency without anti-entropy,
# and with a comparison of all replicas each second, in turns. Each of the two has a cluster of its own; one runs at a time.
# Usage: benches/cluster/repair.sh PATH_OF_STARLING [PART [TURNS]]
set -euo pipefail
starling=$1
part=${2:-0.5}
turns=${3:-5}
network=127.0.78
source "$(dirname "$0")/../nodes.sh"
export STARLING_ANTI_ENTROPY_INTERVAL=1s

begin() { # true or false
    export STARLING_ANTI_ENTROPY_ENABLED=$1
    for number in 1 2 3; do start $number "$1-$number"; done
}

comparisons() {
    for number in 1 2 3; do "$starling" admin --host "$network.$number" repair status --format json; done |
        python3 -c '
import re, sys
text = sys.stdin.read()
total = lambda name: sum(map(int, re.findall(rf"\"{name}\": (\d+)", text)))
print(total("ended"), "comparisons ended,", total("failed"), "failed")'
}

for enabled in false true; do
    begin $enabled
    write "as fast as it goes, anti-entropy: $enabled" --warmup 2 --duration 8
    stop
    rate=${rate:-$(part_of_last "$part")}
done
for _ in $(seq "$turns"); do
    for enabled in false true; do
        begin $enabled
        write "$rate/s, anti-entropy: $enabled" --rate "$rate" --warmup 5 --duration 20
        cp "$folder/run.json" "$folder/run-$enabled-$((count = ${count:-0} + 1)).json"
        sed -n 's/^ *run .* p99 *\([0-9]*\) us.*/\1/p' "$folder/bench.out" >>"$folder/seconds-$enabled"
        if [ $enabled = true ]; then comparisons; fi
        stop
    done
done
python3 - "$folder" <<'PYTHON'
import glob, json, statistics, sys
def compare(what, values):
    without, with_it = (statistics.median(values(enabled)) / 1000 for enabled in ("false", "true"))
    print(f"{what}: {without:.1f} ms without, {with_it:.1f} ms with: {with_it / without:.2f} times")
def runs(name):
    files = lambda enabled: glob.glob(f"{sys.argv[1]}/run-{enabled}-*.json")
    return lambda enabled: [json.load(open(file))["latency_us"]["write"][name] for file in files(enabled)]
compare("p50, median of the turns", runs("p50"))
compare("p99, median of the turns", runs("p99"))
compare("p99 of each second, median", lambda enabled: map(int, open(f"{sys.argv[1]}/seconds-{enabled}")))
PYTHON
