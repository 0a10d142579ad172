# Maps of 1,000 elements, of which one element is written or read.
schema:
  - "CREATE KEYSPACE IF NOT EXISTS starling_bench WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1}"
  - CREATE TABLE IF NOT EXISTS starling_bench.profiles (id int PRIMARY KEY, attributes map<int, text>)
columns:
  id: {type: int, distinct: 200}
  attribute: {type: int, distinct: 1000}
  content: {type: text, bytes: 20..60}
load:
  - {statement: put, every: [id, attribute]}
statements:
  put: {cql: "UPDATE starling_bench.profiles SET attributes[:attribute] = :content WHERE id = :id", share: 10}
  get: {cql: "SELECT attributes[:attribute] FROM starling_bench.profiles WHERE id = :id", share: 90, rows: 1}
