#!/usr/bin/env bash
# How far the repair watermark lags on three nodes with default settings, under scattered writes at half of saturation. Prints a line for
# each minute, with the first node's totals.
# Usage: [ROWS=5000000] [MINUTES=25] benches/cluster/watermark.sh STARLING
set -euo pipefail
export starling=$1 network=${NETWORK:-127.0.90}
rows=${ROWS:-5000000}
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"

report() {
    curl -fsS --noproxy '*' "http://$network.1:9180/metrics" | awk -v now="$(date +%s)" '
        /^starling_anti_entropy_table_watermark_seconds.*starling_bench/ { lag = now - $2 }
        { value[$1] = $2 }
        END {
            printf "    lag %d s; %d writes, %d rows hashed, %.1f of %.0f CPU seconds for repair, %.0f MB of journals\n", lag,
                value["starling_anti_entropy_marks_total"], value["starling_anti_entropy_rows_hashed_total"],
                value["starling_anti_entropy_cpu_seconds_total"], value["starling_process_cpu_seconds_total"],
                value["starling_anti_entropy_journal_bytes"] / 1e6
        }'
}

fresh 3
"$starling" bench --host "$network.1" --replication-factor 3 --consistency quorum --workload read --keys "$rows" --in-flight 512 \
    --warmup 0 --duration 1 >/dev/null
write saturation --keys "$rows" --in-flight 512 --duration 20
report
rate=$(part_of_last 0.5)
for minute in $(seq "${MINUTES:-25}"); do
    write "minute $minute" --keys "$rows" --in-flight 2048 --rate "$rate" --warmup 0 --duration 60 --seed $((1000 + minute))
    report
done
