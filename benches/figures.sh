#!/usr/bin/env bash
# Measures the figures of docs/manual/figures.md with one binary, and writes the output of each part to DIRECTORY/PART.txt. All parts
# take about four hours. A part that has succeeded is skipped, so the same command continues an interrupted run.
# Usage: benches/figures.sh STARLING DIRECTORY [PART...]
# Some parts need more:
#   CASSANDRA="ADDRESS PID"   the parts peer-*: Cassandra 5.0 on this machine. Only peer-transfers needs Cassandra 6 instead
#   CASSANDRA_DATA, NODETOOL and FLIGHTS   the part peer-disk; see storage/disk.sh
#   COLLECTIONS               the parts relevance and hybrid: a directory with cranfield and xquad-ru; see search/run.sh
#   PYTHON                    the parts that run search/run.sh
set -euo pipefail
[ $# -ge 2 ] || { echo 'usage: benches/figures.sh STARLING DIRECTORY [PART...]' >&2; exit 2; }
starling=$(realpath "$1") results=$(realpath --canonicalize-missing "$2") here=$(dirname "$(realpath "$0")")
parts=("${@:3}")
if [ $# = 2 ]; then
    parts=(peer-{rows,shapes,conditional,disk,views,vectors} requests time-series-{readings,expiry,sessions,steady,away} large-values
        at-size everyday conditional roles frozen {members,restore,datacenter}-{rows,readings} members-fresh compression rounds planner
        churn streams idle-streams recall vectors growth spread relevance hybrid texts)
fi

with_cassandra() { # COMMAND...
    local peer
    read -r -a peer <<<"${CASSANDRA:?must have the address and the process id of Cassandra}"
    "$@" "${peer[@]}"
}

search() { # PART [ARGUMENT...]
    "$here/search/run.sh" "$starling" "$@"
}

disk() {
    local nodetool address=${CASSANDRA:?}
    read -r -a nodetool <<<"${NODETOOL:?}"
    "$here/storage/disk.sh" "$starling" "${FLIGHTS:?}" "${address% *}" "${CASSANDRA_DATA:?}" "${nodetool[@]}"
}

measure() { # PART
    # The parts that move whole tables share their data, which has about 2 GB.
    case $1 in
        peer-* | time-series-*) ;;
        *-rows) export KEYS=14000000 LOADED=$results/loaded-rows ;;
        *-readings) export READINGS=24000000 LOADED=$results/loaded-readings ;;
    esac
    case $1 in
        peer-rows) ROUNDS=3 DURATION=8 with_cassandra "$here/requests/peer.sh" "$starling" ;;
        peer-shapes) DURATION=5 SHAPES='slice newest documents' with_cassandra "$here/requests/peer.sh" "$starling" ;;
        peer-conditional) SYNC=periodic ONE_NODE=1 ROUNDS=3 DURATION=5 with_cassandra "$here/requests/transactions.sh" "$starling" ;;
        peer-transfers) ROUNDS=1 DURATION=30 with_cassandra "$here/requests/transfers.sh" "$starling" ;;
        peer-disk) disk ;;
        peer-views) with_cassandra search views ;;
        peer-vectors) VECTORS=30000 with_cassandra search peer ;;
        requests) "$starling" bench figures --keys 1000000 --rounds 3 --duration 4 --commitlog-sync batch ;;
        time-series-*) "$here/storage/time_series.py" "$starling" "${1#time-series-}" ;;
        large-values) "$here/storage/large_values.sh" "$starling" ;;
        at-size) "$here/storage/at_size.sh" "$starling" ;;
        everyday) DURATION=4 "$here/requests/everyday.sh" "$starling" ;;
        conditional) ROUNDS=1 DURATION=10 "$here/requests/transactions.sh" "$starling" ;;
        compression) "$here/cluster/compression.sh" "$starling" ;;
        roles) "$here/requests/roles.sh" "$starling" ;;
        frozen) ROUNDS=3 "$here/requests/strain.sh" "$starling" frozen ;;
        members-rows) BASELINE_S=10 CASES='saturated 300 paced' "$here/cluster/members.sh" "$starling" ;;
        members-readings) BASELINE_S=10 CASES='saturated paced' "$here/cluster/members.sh" "$starling" ;;
        members-fresh) FRESH=1 KEYS=4000000 BASELINE_S=10 CASES=saturated "$here/cluster/members.sh" "$starling" ;;
        restore-rows | restore-readings) "$here/cluster/restore.sh" "$starling" ;;
        datacenter-rows | datacenter-readings) "$here/cluster/datacenter.sh" "$starling" ;;
        streams) WRITES=100000 "$here/requests/streams.sh" "$starling" ;;
        idle-streams) "$here/cluster/idle_streams.sh" "$starling" ;;
        rounds | planner | churn | recall | vectors | growth | spread | texts) search "$1" ;;
        relevance) search relevance "${COLLECTIONS:?}/cranfield" english && search relevance "$COLLECTIONS/xquad-ru" russian ;;
        hybrid) search hybrid "${COLLECTIONS:?}/cranfield" english ;;
        *) echo "there is no part $1" >&2 && return 2 ;;
    esac
}

mkdir -p "$results"
checksum=$(sha256sum <"$starling")
if [ -e "$results/binary.sha256" ] && [ "$(cat "$results/binary.sha256")" != "$checksum" ]; then
    echo "$results has the figures of another binary" >&2
    exit 2
fi
echo "$checksum" >"$results/binary.sha256"
status=0
for part in "${parts[@]}"; do
    if [ -e "$results/$part.txt" ]; then continue; fi
    began=$SECONDS
    if (measure "$part") >"$results/$part.unfinished" 2>&1; then
        mv "$results/$part.unfinished" "$results/$part.txt"
        echo "$part: $((SECONDS - began)) s"
    else
        echo "$part has failed after $((SECONDS - began)) s: see $results/$part.unfinished" >&2
        status=1
    fi
done
exit $status
