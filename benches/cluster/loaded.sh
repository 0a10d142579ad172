# shellcheck shell=bash
# The data and the CPU time of the measurements that move whole tables. To be sourced after nodes.sh.
declare folder starling network
declare -A pids
keys=${KEYS:-14000000}

# The CPU time of all nodes so far, in seconds. A node that has exited counts as a child of this script.
cpu_s() {
    local number
    {
        awk '{ print $16 + $17 }' "/proc/$$/stat"
        for number in 1 2 3 4; do awk '{ print $14 + $15 }' "/proc/${pids[$number]:-none}/stat" 2>/dev/null || true; done
    } | awk -v hz="$(getconf CLK_TCK)" '{ ticks += $1 } END { print ticks / hz }'
}

admin() { # NUMBER ARGUMENT...
    "$starling" admin --host "$network.$1" "${@:2}" >/dev/null
}

# The sum of a metric over all its labels and these nodes.
metric_sum() { # NAME NUMBER...
    local number
    for number in "${@:2}"; do curl --silent --fail "http://$network.$number:9180/metrics"; done |
        awk -v name="$1" '$1 == name || index($1, name "{") == 1 { sum += $2 } END { printf "%.0f\n", sum }'
}

repaired_rows() { # NUMBER...
    metric_sum starling_anti_entropy_rows_total "$@"
}

# With VERIFY=1, runs `repair --verify` on the first of these nodes, and fails if that finds altered data. Background repair may have come first, so it
# also fails if these nodes have repaired more than ROWS_BEFORE rows since they started. If $had_writes is set, those rows are only printed, because repair also
# exchanges the writes that are in flight.
verify() { # ROWS_BEFORE NUMBER...
    local rows
    [ -n "${VERIFY:-}" ] || return 0
    "$starling" admin --host "$network.$2" repair --verify || return
    rows=$(($(repaired_rows "${@:2}") - $1))
    echo "  rows that repair has sent or received: $rows"
    [ "$rows" = 0 ] || [ -n "${had_writes:-}" ] || return
    [ "$(metric_sum starling_anti_entropy_leaves_altered_total "${@:2}")" = 0 ]
}

load_first() {
    if [ -d "${LOADED:-}" ]; then
        cp -r "$LOADED" "$folder/1"
        return
    fi
    STARLING_COMMITLOG_SYNC=periodic start 1
    if [ -n "${READINGS:-}" ]; then
        python3 "$(dirname "$0")/../storage/time_series_load.py" "$network.1" "$READINGS"
    else
        consistency=one write "loading" "${data[@]}" --warmup 0 --operations "$keys" --in-flight 512
    fi
    admin 1 compact
    stop
    if [ -n "${LOADED:-}" ]; then cp -r "$folder/1" "$LOADED"; fi
}

data=(--keys "$keys" --value-bytes "${VALUE_BYTES:-200}")
