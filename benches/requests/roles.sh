#!/usr/bin/env bash
# Measures fairness between roles, at QUORUM with a replica on each node. For each kind of flood, over about 32 connections:
#   alone    the flood's throughput
#   service  the latency of 500 reads a second of another role, and the flood's throughput meanwhile
#   shares   the throughputs of two such floods with shares of 3 to 1
# With APART=1, the two roles use different coordinators.
# Usage: [NODES="1 3"] [FLOODS="slice scan write"] [CASES="alone service shares"] [IN_FLIGHT=512] [RUN_S=10] benches/requests/roles.sh STARLING
set -euo pipefail
starling=${1:?usage: benches/requests/roles.sh STARLING}
network=127.0.88
declare folder
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"
export STARLING_AUTHENTICATOR=PasswordAuthenticator STARLING_AUTH_SUPERUSER_PASSWORD=measured-roles
run_s=${RUN_S:-10}

load() { # ROLE ARGUMENT...
    local node=1
    if [ "$1" = job ]; then node=$nodes; fi
    STARLING_PASSWORD=measured-roles "$starling" bench --host "$network.$node" ${APART:+--only-given-hosts} --username "$1" --keys 20000 \
        --slice-rows 100 --replication-factor "$nodes" --consistency quorum --json "$folder/$1.json" "${@:2}" >"$folder/$1.log" 2>&1 ||
        { tail -n 3 "$folder/$1.log" >&2; exit 1; }
}

flood() { # ROLE
    load "$1" --workload "$kind" --connections $(((31 + nodes) / nodes)) --in-flight "${IN_FLIGHT:-512}" --skip-load --warmup 2 --duration "$run_s"
}

service() {
    load app --workload read --rate 500 --skip-load --warmup 2 --duration "$run_s"
}

report() { # NAME ROLE...
    python3 - "$folder" "$run_s" "$nodes nodes, $1" "${@:2}" <<'PYTHON'
import json, sys
folder, run_s, name, *roles = sys.argv[1:]
parts = []
for role in roles:
    run = json.load(open(f"{folder}/{role}.json"))
    latency = next(iter(run["latency_us"].values()))
    # In its last second, a load may run alone.
    seconds = [sample for sample in run["samples"] if sample["end_s"] < int(run_s) - 0.5]
    per_s = sum(kind["count"] for second in seconds for kind in second["latency_us"].values()) / sum(second["length_s"] for second in seconds)
    parts.append(f'{role} {per_s:.0f}/s, p50 {latency["p50"] / 1000:.1f} ms, p99 {latency["p99"] / 1000:.1f} ms, '
                 f'{sum(run["failures"].values())} failed')
print(f"{name}: " + "; ".join(parts))
PYTHON
}

as_operator() { # STATEMENTS
    STARLING_PASSWORD=measured-roles "$starling" shell --username cassandra --execute "$1" "$network.1" >/dev/null
}

for nodes in ${NODES:-1 3}; do
    fresh "$nodes"
    for role in app job triple; do
        as_operator "CREATE ROLE $role WITH LOGIN = true AND PASSWORD = 'measured-roles'; GRANT ALL ON ALL KEYSPACES TO $role"
    done
    as_operator "CREATE SERVICE LEVEL high WITH shares = 300; CREATE SERVICE LEVEL low WITH shares = 100; ATTACH SERVICE LEVEL high TO triple"
    for kind in read ${FLOODS:-slice scan write}; do load app --workload "$kind" --warmup 0 --operations 100; done
    burners=()
    for _ in $(seq "$(nproc)"); do
        timeout $((run_s + 3)) sh -c 'while :; do :; done' &
        burners+=($!)
    done
    service
    wait "${burners[@]}" || true
    report "beside a busy loop on each core" app
    for kind in ${FLOODS:-slice scan write}; do
        for name in ${CASES:-alone service shares}; do
            if [ "$name" = shares ]; then as_operator "ATTACH SERVICE LEVEL low TO job"; else as_operator "DETACH SERVICE LEVEL FROM job"; fi
            flood job &
            case $name in
                alone) others=() ;;
                service) service; others=(app) ;;
                shares) flood triple; others=(triple) ;;
                *) echo "CASES: $name is none of alone, service, shares" >&2; exit 2 ;;
            esac
            wait $!
            report "$kind, $name" "${others[@]}" job
        done
    done
done
