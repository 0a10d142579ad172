#!/usr/bin/env bash
# One of three nodes is killed under writes at 30% of saturation (replication factor 3, QUORUM) and comes back after
# AWAY_S seconds: what the latency is before, meanwhile and while it is levelled, and how long that takes.
# Usage: benches/cluster/away.sh PATH_OF_STARLING [AWAY_S]
set -euo pipefail
starling=$1
away_s=${2:-120}
network=127.0.77
source "$(dirname "$0")/../nodes.sh"

hints() {
    for number in 1 2; do
        "$starling" admin --host "$network.$number" hints --format json
    done | python3 -c '
import json, sys
text, at, count = sys.stdin.read(), 0, 0
while text[at:].strip():
    one, end = json.JSONDecoder().raw_decode(text[at:].lstrip())
    at += end + len(text[at:]) - len(text[at:].lstrip())
    count += sum(target["hints"] for target in one["pending"])
print(count)'
}

for number in 1 2 3; do start $number; done
write "as fast as it goes" --warmup 2 --duration 8
rate=$(part_of_last 0.3)
write "all there" --rate "$rate" --warmup 1 --duration 20
kill -9 "${pids[3]}"
write "one away" --rate "$rate" --warmup 1 --duration "$away_s"
echo "kept: $(hints) hints"
start 3
began=$(date +%s)
write "back" --rate "$rate" --warmup 1 --duration 30
while [ "$(hints)" != 0 ]; do sleep 1; done
echo "level $(($(date +%s) - began)) s after it was back"
