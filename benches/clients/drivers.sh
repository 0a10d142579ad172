#!/usr/bin/env bash
# Compares our driver with the scylla crate, and QUIC with TCP: first without packet loss, then with 1% in each direction.
# It runs in a network namespace of its own, and needs openssl and nft. The arguments go to compare-drivers.
#
#     cargo build --release -p starling -p starling-bench --bins && benches/clients/drivers.sh
set -euo pipefail
if [ -z "${IN_NAMESPACE:-}" ]; then
    IN_NAMESPACE=1 exec unshare --user --map-root-user --net "$0" "$@"
fi
programs=${PROGRAMS:-${CARGO_TARGET_DIR:-$HOME/.cache/starling/target}/release}
export starling=$programs/starling network=127.0.0
declare folder
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"

ip link set lo mtu 1500 up
new_key=(req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1)
openssl "${new_key[@]}" -subj /CN=authority -keyout "$folder/ca.key" -out "$folder/ca.crt" 2>/dev/null
openssl "${new_key[@]}" -subj /CN=node -keyout "$folder/node.key" -out "$folder/node.crt" -CA "$folder/ca.crt" \
    -CAkey "$folder/ca.key" -addext "subjectAltName=IP:$network.1" -addext basicConstraints=CA:FALSE 2>/dev/null
export STARLING_CLIENT_ENCRYPTION_OPTIONS="{enabled: true, optional: true, certificate: $folder/node.crt, private_key: $folder/node.key}"
export STARLING_NATIVE_TRANSPORT_QUIC=true STARLING_COMMITLOG_SYNC=periodic
start 1

echo "No loss:"
"$programs/compare-drivers" "$network.1" "$folder/ca.crt" "$@"
nft 'add table ip loss; add chain ip loss input { type filter hook input priority 0; }; add rule ip loss input numgen random mod 100 0 drop'
echo "1% loss:"
"$programs/compare-drivers" "$network.1" "$folder/ca.crt" "$@"
