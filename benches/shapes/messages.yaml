# Chat messages in descending order, of which the newest 50 are read: the first rows of a long partition.
schema:
  - "CREATE KEYSPACE IF NOT EXISTS starling_bench WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1}"
  - CREATE TABLE IF NOT EXISTS starling_bench.messages (channel int, id bigint, author text, subject text, body text,
    PRIMARY KEY (channel, id)) WITH CLUSTERING ORDER BY (id DESC)
columns:
  channel: {type: int, distinct: 200}
  id: {type: bigint, distinct: 1000}
  author: {type: text, bytes: 6..16, distinct: 500}
  subject: {type: text, bytes: 10..40}
  body: {type: text, bytes: 20..300}
load:
  - {statement: put, every: [channel, id]}
statements:
  put: {cql: "INSERT INTO starling_bench.messages (channel, id, author, subject, body) VALUES (?, ?, ?, ?, ?)", share: 10}
  newest: {cql: "SELECT id, author, subject, body FROM starling_bench.messages WHERE channel = ? LIMIT 50", share: 90, rows: 50}
