#!/usr/bin/env bash
# How much compression saves between two datacenters of one node each. 2,000 JSON orders are written at ALL, one at a time.
# Usage: benches/cluster/compression.sh STARLING
set -euo pipefail
starling=$1
export network=${NETWORK:-127.0.69}
folder=''
# shellcheck source=/dev/null
source "$(dirname "$0")/../nodes.sh"

# The bytes of the messages of both nodes so far.
message_bytes() { # input|output
    curl -fsS --noproxy '*' "http://$network".{1,2}:9180/metrics |
        awk -v name="starling_internode_compression_$1_bytes_total" '$1 == name { sum += $2 } END { print sum }'
}

start 1 1 --dc near
start 2 2 --dc far
"$starling" shell "$network.1" --execute "
    CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'near': 1, 'far': 1};
    CREATE TABLE shop.orders (id int PRIMARY KEY, body text)"
json_bytes=$(
    python3 - "$folder/orders.cql" <<'PYTHON'
import json, random, sys, uuid
draw = random.Random(1)
words = ("black blue boots bottle cable candle chair cotton cover desk garden glass green jacket kitchen lamp large leather light "
         "mirror paper pillow red shelf shirt silver small socks steel summer table towel travel white winter wooden").split()
total = 0
with open(sys.argv[1], "w") as script:
    print("CONSISTENCY ALL;", file=script)
    for number in range(2000):
        items = [{"article": draw.randrange(10**6), "name": " ".join(draw.sample(words, 3)), "quantity": draw.randint(1, 9),
                  "price": draw.randrange(10**4) / 100} for _ in range(4)]
        order = json.dumps({"id": str(uuid.UUID(int=draw.getrandbits(128))), "customer": draw.randrange(10**7), "items": items,
                            "note": " ".join(draw.sample(words, 12))})
        total += len(order)
        print(f"INSERT INTO shop.orders (id, body) VALUES ({number}, '{order}');", file=script)
print(total)
PYTHON
)
input=$(message_bytes input) output=$(message_bytes output)
"$starling" shell "$network.1" --file "$folder/orders.cql" >/dev/null
awk -v json="$json_bytes" -v input=$(($(message_bytes input) - input)) -v output=$(($(message_bytes output) - output)) 'BEGIN {
    printf "%d bytes of JSON in an order; for each of them, %.2f bytes before compression and %.2f after it\n", json / 2000, input / json, output / json
}'
