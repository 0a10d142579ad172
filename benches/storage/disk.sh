#!/usr/bin/env bash
# Compares the disk space that the same flights take in a fresh node of Starling and in a node of Apache Cassandra, which already
# runs on this machine: once after a flush, and once after a full compaction.
# WARNING: the script fills and drops the keyspace starling_bench of the other database.
#
# Usage: [ROWS=400000] [PYTHON=python3] benches/storage/disk.sh STARLING FLIGHTS ADDRESS DATA_DIRECTORY NODETOOL [ARGUMENT...]
# FLIGHTS is a CSV file with a header, or a .parquet file, for which PYTHON needs pyarrow. It has the columns date, delay, distance,
# origin and destination. DATA_DIRECTORY is the other database's directory that has a subdirectory for each keyspace. NODETOOL and
# its arguments are the command that runs nodetool for the other database.
#
# What is counted: for Starling, all SST and blob files of the node, which include their indexes and filters. For the other
# database, all files of the table's SSTables; the size of its Data.db files alone is shown too. Snapshots do not count.
set -euo pipefail
[ $# -ge 5 ] || { echo "usage: benches/storage/disk.sh STARLING FLIGHTS ADDRESS DATA_DIRECTORY NODETOOL [ARGUMENT...]" >&2; exit 2; }
export starling=$1 network=127.0.93
flights=$2 other=$3 other_data=$4 nodetool=("${@:5}") rows=${ROWS:-400000}
[ -d "$other_data" ] || { echo "$other_data is not a directory" >&2; exit 1; }
declare folder
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"

cql() { # HOST STATEMENTS
    "$starling" shell "$1" --request-timeout 120 --yes -e "$2"
}

load() { # HOST
    cql "$1" "DROP KEYSPACE IF EXISTS starling_bench;
CREATE KEYSPACE starling_bench WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1};
CREATE TABLE starling_bench.flights (origin text, date text, n int, delay int, distance int, destination text,
    PRIMARY KEY (origin, date, n));"
    cql "$1" "COPY starling_bench.flights (n, date, delay, distance, origin, destination) FROM '$folder/flights.csv'
    WITH ERRFILE = '$folder/rejected'" >&2
    cql "$1" "COPY starling_bench.flights (n) TO '$folder/exported.csv'" >/dev/null
    [ "$(wc -l <"$folder/exported.csv")" -eq "$rows" ] || { echo "$1 does not have all $rows rows" >&2; exit 1; }
}

# Prints the total size in bytes of the files that `find` selects.
bytes() { # FIND-ARGUMENT...
    find "$@" -type f -printf '%s\n' | awk '{ sum += $1 } END { printf "%.0f\n", sum }'
}

# Runs `flush` or `compact` in both databases, and adds a row to the table.
measure() { # COMMAND NAME
    local ours logs theirs theirs_data tables
    "$starling" admin --host "$network.1" "$1" starling_bench flights >&2
    "${nodetool[@]}" "$1" starling_bench flights >&2
    # Both databases delete obsolete files in the background.
    settle
    ours=$(bytes "$folder/1" -name snapshots -prune -o \( -name '*.sst' -o -name '*.blob' \))
    logs=$(bytes "$folder/1" -name snapshots -prune -o -name '[0-9]*.log')
    tables=("$other_data"/starling_bench/flights-*/)
    theirs=$(bytes "${tables[@]}" -maxdepth 1)
    theirs_data=$(bytes "${tables[@]}" -maxdepth 1 -name '*-Data.db')
    [ "$ours" -gt 0 ] || { echo "Starling has no data files" >&2; exit 1; }
    [ "$theirs_data" -gt 0 ] || { echo "$other_data has no data files of starling_bench.flights" >&2; exit 1; }
    awk -v name="$2" -v ours="$ours" -v theirs="$theirs" -v data="$theirs_data" -v logs="$logs" 'BEGIN {
        printf "| %s | %.2f | %.2f | %.2f | %.2f | %.2f |\n", name, ours / 1e6, theirs / 1e6, ours / theirs, data / 1e6, logs / 1e6
    }' >>"$folder/table"
}

"${PYTHON:-python3}" "$(dirname "$0")/disk_flights.py" "$flights" "$rows" >"$folder/flights.csv"
fresh 1
load "$network.1"
load "$other"
measure flush "after the flush"
measure compact "after a full compaction"
echo "| $rows flights | data files, MB: Starling | other | ratio | other, only Data.db | Starling's commit logs |"
echo "| --- | --- | --- | --- | --- | --- |"
cat "$folder/table"
cql "$other" "DROP KEYSPACE starling_bench"
