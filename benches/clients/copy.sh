#!/usr/bin/env bash
# Times COPY FROM and COPY TO of Starling's shell and of cqlsh, on a fresh node each. FLIGHTS is a CSV file with the header
# n,date,delay,distance,origin,destination. It needs GNU time.
#
#     benches/clients/copy.sh STARLING CQLSH FLIGHTS
set -euo pipefail
export starling=$1 network=127.0.47
cqlsh=$2 flights=$3
declare folder
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"

schema="CREATE KEYSPACE air WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1};
CREATE TABLE air.flights (origin text, date text, n int, delay int, distance int, destination text, PRIMARY KEY (origin, date, n));"
table='air.flights (n, date, delay, distance, origin, destination)'

timed() { # NAME STATEMENT SHELL...
    settle
    /usr/bin/time -f "$1: %e s, %U s user, %S s system, largest process %M kB" -o "$folder/time" \
        "${@:3}" "$network.1" -e "$2" >"$folder/printed"
    cat "$folder/time"
}

measure() { # NAME SHELL...
    fresh 1
    "$starling" shell "$network.1" -e "$schema"
    timed "$1, COPY FROM" "COPY $table FROM '$flights' WITH HEADER = true AND ERRFILE = '$folder/rejected'" "${@:2}"
    timed "$1, COPY TO" "COPY $table TO '$folder/exported.csv' WITH HEADER = true" "${@:2}"
    [ "$(wc -l <"$folder/exported.csv")" = "$(wc -l <"$flights")" ] || { echo "$1 has lost rows" >&2; exit 1; }
}

measure starling "$starling" shell
measure cqlsh "$cqlsh"
