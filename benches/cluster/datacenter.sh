#!/usr/bin/env bash
# Adds a datacenter of one node to three nodes: on loopback, and over a link with a round trip of 80 ms and 0.1% loss in each direction.
# Prints the rate of streaming, and the latency of writes at LOCAL_QUORUM before and afterwards. The values do not compress.
# Usage: [LINKS="loopback slow"] [KEYS=100000] benches/cluster/datacenter.sh STARLING
set -euo pipefail
starling=${1:?usage: benches/cluster/datacenter.sh STARLING}
export network=127.0.92
folder=''
declare -A pids
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"

metric() { # NODE NAME
    curl --silent --fail "http://$network.$1:9180/metrics" | awk -v name="$2" '$1 == name { print $2 }'
}

replicate() { # DATACENTERS
    "$starling" shell "$network.1" -e "ALTER KEYSPACE starling_bench WITH replication = {'class': 'NetworkTopologyStrategy', $1}"
    while [ "$(metric 1 starling_ranges_moving)" != 0 ]; do
        [ $SECONDS -lt 900 ] || { echo "ranges are still moving after 15 minutes" >&2; exit 1; }
        sleep 0.1
    done
}

latency() { # NAME
    consistency=local-quorum write "$1" --only-given-hosts --skip-load --keys 1000 --rate 200 --warmup 1 --duration 5
}

for link in ${LINKS:-loopback slow}; do
    stop
    rm -rf "$folder"/[0-9]*
    offset=0
    if [ "$link" = slow ]; then
        offset=100
        python3 "$(dirname "$0")/slow_link.py" "$network" 4 3 80 0.001 &
        # shellcheck disable=SC2034 # nodes.sh ends the processes in this array
        pids[relay]=$!
    fi
    for number in 1 2 3 4; do
        echo "broadcast_address: $network.$((offset + number))" >"$folder/$number.yaml"
        seed=$((offset + 1)) start "$number" "$number" --config "$folder/$number.yaml" --dc "$([ "$number" = 4 ] && echo far || echo near)"
        if [ "$number" = 3 ]; then
            write "$link, loading" --keys "${KEYS:-100000}" --operations "${KEYS:-100000}" --value-bytes 2000 --warmup 0 >/dev/null
            replicate "'near': 3"
        fi
    done
    latency "$link, LOCAL_QUORUM before"
    began=$(date +%s.%N)
    replicate "'near': 3, 'far': 1"
    [ "$(metric 4 starling_stream_received_bytes_total)" -gt 0 ] || { echo "the new datacenter has received nothing" >&2; exit 1; }
    awk -v link="$link" -v began="$began" -v ended="$(date +%s.%N)" -v bytes="$(metric 4 starling_stream_received_bytes_total)" \
        'BEGIN { printf "%s: %.0f MB in %.1f s, %.1f MB/s\n", link, bytes / 1e6, ended - began, bytes / 1e6 / (ended - began) }'
    latency "$link, LOCAL_QUORUM afterwards"
done
