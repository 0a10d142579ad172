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
