#!/usr/bin/env bash
# Restores a backup of three nodes (replication factor 3) from a shared directory into three new nodes. Prints the time, and the CPU time of all nodes
# with the first repair and the compactions that follow.
# With READINGS, the data is a time series of so many rows. BACKUP names a directory that keeps the backup for further runs.
# With VERIFY=1, `repair --verify` follows, and the script fails if replicas have differed.
# Usage: [KEYS=14000000] [VALUE_BYTES=200] benches/cluster/restore.sh STARLING
set -euo pipefail
starling=${1:?usage: benches/cluster/restore.sh STARLING}
network=127.0.117
export ready_s=900
declare folder
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"
# shellcheck source=/dev/null
source "$(dirname "$0")/loaded.sh"
backup=${BACKUP:-$folder/backup}

if [ ! -d "$backup" ]; then
    load_first
    for number in 1 2 3; do start "$number"; done
    admin 1 snapshot --name measured --to "$backup"
fi
du --summarize --block-size=MB "$backup" | awk '{ print "three checkpoints: " $1 }'
fresh 3
began=$SECONDS
before_s=$(cpu_s)
spent_s() { awk -v before="$before_s" -v now="$(cpu_s)" 'BEGIN { print now - before }'; }
"$starling" admin --host "$network.1" restore "$backup/measured" | tail -n 1
echo "restore: $((SECONDS - began)) s, $(spent_s) s of CPU time"
for number in 1 2 3; do admin "$number" repair; done
settle
echo "with repair and compactions: $(spent_s) s of CPU time"
du --total --block-size=MB "$folder"/1/*.sst | awk 'END { print "data files of the first node: " $1 }'
verify 0 1 2 3
