#!/usr/bin/env bash
# Recall, speed and memory of vector search on one node, before and after half of the vectors are deleted or replaced.
# Usage: [ROWS=100000] [MEMORY_MIB=512] [PYTHON=python3] benches/requests/vectors.sh STARLING
# PYTHON needs the package cassandra-driver.
set -euo pipefail
export starling=$1
export network=127.0.88 STARLING_MEMORY_LIMIT=${MEMORY_MIB:-512}MiB
declare -A pids
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"

fresh 1
"${PYTHON:-python3}" "$(dirname "$0")/vectors.py" "$network.1" "${pids[1]}" "${ROWS:-100000}" "${MEMORY_MIB:-512}"
