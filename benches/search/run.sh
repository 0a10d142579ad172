#!/usr/bin/env bash
# What scans, indexes, views, vector searches and text searches cost. Each part prints CPU times of the nodes, and fails if a result is wrong.
# Usage: [PYTHON=python3] [EMBEDDINGS=FILE] [NETWORK=127.0.88] benches/search/run.sh STARLING PART [ADDRESS PID]
#   rounds    round trips of a scan of a small table, on 3, 12 and 30 nodes
#   planner   queries by index, against the other order of their predicates and against a table without indexes
#   views     writes and lookups with materialized views, beside the Cassandra node with this ADDRESS and PID,
#             which needs `materialized_views_enabled: true`
#   churn     the entries and the lookups of a view whose keys change all the time
#   recall    recall on real embeddings with the approximate path forced on, before and after half of them are replaced
#   vectors   200,000 vectors: loading, filters, exact search, and other reads meanwhile
#   peer      VECTORS (200,000) beside the Cassandra node with this ADDRESS and PID. It loads only about 10,000 in a minute
#   growth    100,000 and 1,000,000 vectors
#   spread    200,000 vectors on three nodes with one replica, against one node
#   texts     100,000 and TEXTS (1,000,000) generated texts, beside Tantivy
#   relevance nDCG@10 on one node and on three. Instead of ADDRESS and PID it takes a DIRECTORY and the LANGUAGE of its analyser. The
#             directory has documents.tsv and queries.tsv (id, text), and judgements.tsv (id of a query, id of a relevant document)
#   hybrid    nDCG@10 by words, by vectors and by both, with the same arguments
#   example   runs the manual's example of semantic search
# PYTHON needs the packages in requirements.txt. The first run with vectors downloads a model, and embeds the descriptions of
# Debian's packages into EMBEDDINGS. That takes some minutes, and needs the package lists of `apt-get update`.
set -euo pipefail
export starling=$1 network=${NETWORK:-127.0.88} STARLING_COMMITLOG_SYNC=periodic
export EMBEDDINGS=${EMBEDDINGS:-$HOME/.cache/starling/embeddings.npy}
part=$2
here=$(dirname "$0")
declare -A pids
# shellcheck source=/dev/null
source "$here/../nodes.sh"

client() { # SCRIPT ARGUMENT...
    SERVER="$network.1 ${pids[*]}" "${PYTHON:-python3}" "$here/$1.py" "${@:2}"
}

case $part in
rounds)
    export STARLING_MEMORY_LIMIT=512MiB
    for number in $(seq 30); do
        start "$number"
        if [[ $number =~ ^(3|12|30)$ ]]; then client planner rounds; fi
    done
    ;;
planner)
    fresh 1
    client planner queries
    ;;
views | churn)
    fresh 1
    client views "$part" "${@:3}"
    ;;
recall | vectors | peer | growth)
    fresh 1
    client vectors "$part" "${@:3}"
    ;;
spread)
    for nodes in 1 3; do
        fresh "$nodes"
        client vectors spread
    done
    ;;
texts)
    fresh 1
    client text texts "$starling"
    ;;
hybrid)
    fresh 1
    client text hybrid "${@:3}"
    ;;
relevance)
    for nodes in 1 3; do
        fresh "$nodes"
        client text relevance "${@:3}"
    done
    ;;
example)
    fresh 1
    # shellcheck disable=SC2016
    sed -n '/^```python$/,/^```$/{/^```/d;p}' "$here/../../docs/manual/vector-search.md" | sed "s/127.0.0.1/$network.1/" | "${PYTHON:-python3}" -
    ;;
*)
    echo "there is no part $part" >&2
    exit 2
    ;;
esac
