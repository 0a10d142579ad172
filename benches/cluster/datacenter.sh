#!/usr/bin/env bash
# Adds a datacenter of one node to three nodes: on loopback, and over a link with a round trip of 80 ms and 0.1% loss in each direction.
# Prints the rate of streaming, and the latency of writes at LOCAL_QUORUM before and afterwards.
# The data, READINGS, LOADED and VERIFY are as in members.sh.
# Usage: [LINKS="loopback slow"] [KEYS=14000000] benches/cluster/datacenter.sh STARLING
set -euo pipefail
starling=${1:?usage: benches/cluster/datacenter.sh STARLING}
export network=127.0.92 ready_s=900
folder=''
declare -A pids
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"
# shellcheck source=/dev/null
source "$(dirname "$0")/loaded.sh"

metric() { # NODE NAME
    curl --silent --fail "http://$network.$1:9180/metrics" | awk -v name="$2" '$1 == name { print $2 }'
}

replicate() { # DATACENTERS
    local keyspace deadline=$((SECONDS + 1800))
    for keyspace in starling_bench ${READINGS:+b}; do
        "$starling" shell "$network.1" --yes -e "ALTER KEYSPACE $keyspace WITH replication = {'class': 'NetworkTopologyStrategy', $1}"
    done
    while [ "$(metric 1 starling_ranges_moving)" != 0 ]; do
        [ $SECONDS -lt $deadline ] || { echo "ranges are still moving after 30 minutes" >&2; exit 1; }
        sleep 0.2
    done
}

latency() { # NAME
    consistency=local-quorum write "$1" --only-given-hosts --skip-load --keys 1000 --rate 200 --warmup 1 --duration 5
}

load_first
for number in 1 2 3; do start "$number"; done
settle
for link in ${LINKS:-loopback slow}; do
    stop
    offset=0
    if [ "$link" = slow ]; then
        offset=100
        python3 "$(dirname "$0")/slow_link.py" "$network" 4 3 80 0.001 &
        pids[relay]=$!
    fi
    for number in 1 2 3 4; do
        echo "broadcast_address: $network.$((offset + number))" >"$folder/$number.yaml"
        seed=$((offset + 1)) start "$number" "$number" --config "$folder/$number.yaml" --dc "$([ "$number" = 4 ] && echo far || echo datacenter1)"
    done
    latency "$link, LOCAL_QUORUM before"
    rows_before=$(repaired_rows 1 2 3 4)
    began=$(date +%s.%N)
    replicate "'datacenter1': 3, 'far': 1"
    [ "$(metric 4 starling_stream_received_bytes_total)" -gt 0 ] || { echo "the new datacenter has received nothing" >&2; exit 1; }
    awk -v link="$link" -v began="$began" -v ended="$(date +%s.%N)" -v bytes="$(metric 4 starling_stream_received_bytes_total)" \
        'BEGIN { printf "%s: %.0f MB in %.1f s, %.1f MB/s\n", link, bytes / 1e6, ended - began, bytes / 1e6 / (ended - began) }'
    verify "$rows_before" 4 1 2 3
    latency "$link, LOCAL_QUORUM afterwards"
    replicate "'datacenter1': 3, 'far': 0"
    admin 4 decommission
    wait "${pids[4]}"
    unset 'pids[4]'
    rm -rf "${folder:?}/4"
done
