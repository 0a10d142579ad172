#!/usr/bin/env bash
# What a change stream costs, and how fast it is. Each node has a replica, and writes are at QUORUM.
#   1. The CPU time of all nodes for a write of 200 bytes, without and with capture, until everything is published.
#   2. How many events one exporter delivers per second from a backlog, and what that costs the nodes.
#   3. The delay from a write to its event, at half of the rate that writes and an exporter reach together.
# Usage: [NODES=3] [ROUNDS=3] [WRITES=200000] benches/requests/streams.sh STARLING
set -euo pipefail
starling=$1
export network=127.0.88
folder=''
declare -A pids
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"
nodes=${NODES:-3}
writes=${WRITES:-200000}

for table in plain captured; do
    cat >"$folder/$table.yaml" <<YAML
schema:
  - "CREATE KEYSPACE IF NOT EXISTS starling_bench WITH replication = {'class': 'SimpleStrategy', 'replication_factor': $nodes}"
  - "CREATE TABLE IF NOT EXISTS starling_bench.$table (k int PRIMARY KEY, v blob) WITH cdc = $([ $table = captured ] && echo true || echo false)"
columns:
  k: { type: int, distinct: 10000000 }
  v: { type: blob, bytes: 200 }
statements:
  write: { cql: "INSERT INTO starling_bench.$table (k, v) VALUES (:k, :v)", share: 1 }
YAML
done

load() { # TABLE [ARGUMENT...]
    "$starling" bench --host "$network.1" --consistency quorum --workload-file "$folder/$1.yaml" --warmup 0 --json "$folder/run.json" \
        "${@:2}" >"$folder/bench.out" 2>&1 || { tail -n 3 "$folder/bench.out" >&2; exit 1; }
}

cpu_us() {
    for pid in "${pids[@]}"; do cat "/proc/$pid/stat"; done | awk -v hz="$(getconf CLK_TCK)" '{ sum += $14 + $15 } END { printf "%d", sum * 1e6 / hz }'
}

wait_until_published() {
    for number in $(seq "$nodes"); do
        while curl -s "http://$network.$number:9180/metrics" | grep '^starling_stream_outbox_bytes{.* [1-9]' >/dev/null; do sleep 0.2; done
    done
}

export_events() { "$starling" stream starling_bench.captured "$network.1" --group measured "$@"; }

for round in $(seq "${ROUNDS:-3}"); do
    for table in plain captured; do
        fresh "$nodes"
        load "$table" --operations 20000
        wait_until_published
        before=$(cpu_us)
        load "$table" --operations "$writes" --seed "$round"
        wait_until_published
        echo "round $round, $table: $((($(cpu_us) - before) / writes)) us of CPU time for a write, $(part_of_last 1) writes/s"
    done
done

write_rate=$(part_of_last 1)
before=$(cpu_us)
export_events --until now --to "$folder/events"
# The exporter's own clock is the last number of an event.
times() { sed -E 's/.*"ts_ms":([0-9]+),"shard".*"ts_ms":([0-9]+)\}\}$/\1 \2/' "$folder/events"; }
read -r events export_rate < <(times | awk 'NR == 1 { first = $2 } END { printf "%d %d\n", NR, NR * 1000 / ($2 - first) }')
echo "one exporter: $export_rate events/s, $((($(cpu_us) - before) / events)) us of the nodes' CPU time for an event"

rm "$folder/events"
"$starling" stream starling_bench.captured "$network.1" --group measured --to "$folder/events" &
pids[exporter]=$!
rate=$((write_rate * export_rate / (write_rate + export_rate) / 2))
load captured --rate "$rate" --duration 20
sleep 5
times | awk '{ print $2 - $1 }' | sort -n | awk -v rate="$rate" '{ ms[NR] = $1 }
    END { printf "at %d writes/s: %d events, delay p50 %d ms, p99 %d ms\n", rate, NR, ms[int(NR / 2)], ms[int(NR * 0.99)] }'
