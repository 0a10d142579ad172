#!/usr/bin/env bash
# Raises the replication factor of 7 MB of data from 1 to 3 on three idle nodes, and prints how long the ranges move.
# Usage: benches/cluster/replication.sh PATH_OF_STARLING
set -euo pipefail
starling=${1:?usage: benches/cluster/replication.sh PATH_OF_STARLING}
export network=127.0.91
declare folder
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"

ranges_moving() {
    curl --silent --fail "http://$network.1:9180/metrics" | awk '$1 == "starling_ranges_moving" { print $2 }'
}

fresh 3
"$starling" bench --host "$network.1" --replication-factor 1 --workload write --keys 3500 --value-bytes 2000 --warmup 0 \
    --operations 35000 >"$folder/bench.out" 2>&1 || { tail -n 3 "$folder/bench.out" >&2; exit 1; }
began=$(date +%s.%N)
"$starling" shell "$network.1" \
    -e "ALTER KEYSPACE starling_bench WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"
[ "$(ranges_moving)" != 0 ] || { echo "no range is moving after the ALTER KEYSPACE" >&2; exit 1; }
while [ "$(ranges_moving)" != 0 ]; do
    [ $SECONDS -lt 300 ] || { echo "ranges are still moving after five minutes" >&2; exit 1; }
    sleep 0.05
done
awk -v began="$began" -v ended="$(date +%s.%N)" 'BEGIN { printf "replication factor 1 to 3: %.1f s\n", ended - began }'
