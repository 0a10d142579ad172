# Pages of a table scan: 500 rows from 50 consecutive partitions, starting at the token of a random partition.
schema:
  - "CREATE KEYSPACE IF NOT EXISTS starling_bench WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1}"
  - CREATE TABLE IF NOT EXISTS starling_bench.items (basket int, n int, name text, price double, PRIMARY KEY (basket, n))
columns:
  basket: {type: int, distinct: 20000}
  n: {type: int, distinct: 10}
  name: {type: text, bytes: 10..40}
  price: {type: double}
load:
  - {statement: put, every: [basket, n]}
statements:
  put: {cql: "INSERT INTO starling_bench.items (basket, n, name, price) VALUES (?, ?, ?, ?)", share: 0}
  # A page near the end of the token ring is shorter, so only the rows of the first partition are certain.
  scan: {cql: "SELECT basket, n, name, price FROM starling_bench.items WHERE token(basket) >= token(:basket) LIMIT 500", share: 100, rows: 10}
