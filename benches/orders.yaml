# A load of one's own: starling bench --workload-file benches/orders.yaml
# A shop's orders: customers place them, look at their latest ones, and the shop changes their state.

# These statements run at every start, so write IF NOT EXISTS.
schema:
  - "CREATE KEYSPACE IF NOT EXISTS shop WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1}"
  - "CREATE TABLE IF NOT EXISTS shop.orders (customer bigint, number int, state text, note blob,
    PRIMARY KEY (customer, number)) WITH CLUSTERING ORDER BY (number DESC)"

# How to generate the value of each bind marker. `:name` uses the entry `name`, and `?` uses the entry with its column's name.
#   type:         ascii, text, blob, boolean, tinyint, smallint, int, bigint, float, double, uuid, timeuuid, timestamp or date
#   bytes:        the length of a text or blob, such as 100 or 20..200
#   distinct:     the number of distinct values. Without it, every value is drawn at random
#   distribution: how to choose among the distinct values: uniform, zipfian or sequence
columns:
  customer: { type: bigint, distinct: 2000, distribution: zipfian }
  number: { type: int, distinct: 10 }
  state: { type: text, bytes: 8, distinct: 5 }
  note: { type: blob, bytes: 20..200 }

# Fills tables before the measurement. The statement runs once for each combination of values of the columns in `every`.
load:
  - { statement: place, every: [customer, number] }

# The operations to measure.
#   cql:         the statement, which is prepared once
#   share:       how often it runs, relative to the sum of all shares
#   consistency: its level. The default is --consistency
#   rows:        the number of rows that a read should find. The results count the reads that find fewer
statements:
  place:
    cql: INSERT INTO shop.orders (customer, number, state, note) VALUES (:customer, :number, :state, :note)
    share: 20
  change:
    cql: UPDATE shop.orders SET state = :state WHERE customer = :customer AND number = :number
    share: 10
    consistency: quorum
  latest:
    cql: SELECT number, state FROM shop.orders WHERE customer = :customer LIMIT 5
    share: 70
    rows: 5
