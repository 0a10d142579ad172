// Scripts to start from. Each runs on any cluster, also a second time, and keeps its tables in the keyspace `example`.

/** @type {(replicas: number) => [string, string][]} The titles and the scripts. */
export function examples(replicas) {
  const keyspace = `CREATE KEYSPACE IF NOT EXISTS example WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': ${replicas}};`;
  return [
    ["Write and read rows", `${keyspace}
CREATE TABLE IF NOT EXISTS example.orders (customer text, id timeuuid, total decimal, PRIMARY KEY (customer, id));
INSERT INTO example.orders (customer, id, total) VALUES ('ada', now(), 12.50);
SELECT customer, to_timestamp(id) AS placed, total FROM example.orders WHERE customer = 'ada';`],
    ["Transfer in a transaction", `${keyspace}
CREATE TABLE IF NOT EXISTS example.accounts (name text PRIMARY KEY, balance int) WITH transactional_mode = 'full';
INSERT INTO example.accounts (name, balance) VALUES ('ada', 100) IF NOT EXISTS;
INSERT INTO example.accounts (name, balance) VALUES ('bob', 0) IF NOT EXISTS;
BEGIN TRANSACTION
  LET payer = (SELECT balance FROM example.accounts WHERE name = 'ada');
  IF payer.balance >= 30 THEN
    UPDATE example.accounts SET balance -= 30 WHERE name = 'ada';
    UPDATE example.accounts SET balance += 30 WHERE name = 'bob';
  END IF
COMMIT TRANSACTION;
SELECT * FROM example.accounts WHERE name IN ('ada', 'bob');`],
    ["Search for words", `${keyspace}
CREATE TABLE IF NOT EXISTS example.articles (title text PRIMARY KEY, body text);
CREATE INDEX IF NOT EXISTS ON example.articles (body) USING 'sai' WITH OPTIONS = {'index_analyzer': 'english'};
INSERT INTO example.articles (title, body) VALUES ('Brewing', 'Green tea is brewed cooler than black tea.');
INSERT INTO example.articles (title, body) VALUES ('Espresso', 'Make it hot and short.');
SELECT title, body FROM example.articles WHERE body : 'brewing teas';`],
    ["Search for similar vectors", `${keyspace}
CREATE TABLE IF NOT EXISTS example.colours (name text PRIMARY KEY, rgb vector<float, 3>);
CREATE INDEX IF NOT EXISTS ON example.colours (rgb) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'};
INSERT INTO example.colours (name, rgb) VALUES ('orange', [1, 0.6, 0]);
INSERT INTO example.colours (name, rgb) VALUES ('navy', [0, 0, 0.5]);
SELECT name, rgb FROM example.colours ORDER BY rgb ANN OF [1, 0, 0] LIMIT 1;`],
    ["Look at the cluster", `SELECT cluster_name, listen_address, data_center, rack FROM system.local;
SELECT peer, data_center, rack FROM system.peers;
DESCRIBE KEYSPACES;`],
  ];
}
