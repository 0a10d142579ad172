//! The data set that is kept of each release: every type, collections, deletions, expiring values, altered and truncated
//! tables, odd names; the last writes are hints for a node that was away.

use starling_driver::{ConsistencyLevel, QueryOptions, Session};

/// Deletions have to outlive the years that the data is kept.
pub const KEEP: &str = "gc_grace_seconds = 2000000000";

/// Made while all nodes are there.
pub fn first_statements() -> Vec<String> {
    let columns = "k int PRIMARY KEY, a ascii, b bigint, c blob, d boolean, e date, f decimal, g double, h duration, i float, \
                   j inet, l smallint, m text, n time, o timestamp, p timeuuid, q tinyint, r uuid, s varchar, t varint, \
                   u list<int>, v set<text>, w map<text, timestamp>, x frozen<map<int, frozen<set<blob>>>>, \
                   y tuple<int, text, frozen<list<double>>>, z vector<float, 3>";
    let full = "1, 'ascii', -9223372036854775808, 0x00ff, true, '1969-12-31', 123456789012345678901234567890.123456789, \
                -1.5e300, 1y2mo3w4d5h6m7s8ms9us10ns, 3.25, '2001:db8::1', -32768, 'Grüße, 世界 🦀', '23:59:59.999999999', \
                '1961-04-12 06:07:00.123+0000', 50554d6e-29bb-11e5-b345-feff819cdc9f, -128, \
                123e4567-e89b-42d3-a456-426614174000, 'it''s', -170141183460469231731687303715884105729, [3, 1, 3], \
                {'b', '', 'a'}, {'launch': '1969-07-16 13:32:00+0000'}, {1: {0x, 0x00}, -1: {}}, (1, null, [0.5]), \
                [1.5, -2.5, 0]";
    let names = "k, a, b, c, d, e, f, g, h, i, j, l, m, n, o, p, q, r, s, t, u, v, w, x, y, z";
    let mut statements: Vec<String> = [
        "CREATE KEYSPACE released WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 3}",
        "CREATE KEYSPACE \"Odd_Names\" WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3} AND durable_writes \
         = false",
    ]
    .map(str::to_owned)
    .to_vec();
    statements.extend([
        format!("CREATE TABLE released.types ({columns}) WITH {KEEP} AND comment = 'every type'"),
        format!("INSERT INTO released.types ({names}) VALUES ({full})"),
        "INSERT INTO released.types (k) VALUES (2)".into(),
        "INSERT INTO released.types (k, a, c, m, u) VALUES (3, '', 0x, '', [])".into(),
        format!(
            "CREATE TABLE released.events (p text, q int, c1 timeuuid, c2 decimal, fixed text static, v text, w set<int>, \
             PRIMARY KEY ((p, q), c1, c2)) WITH CLUSTERING ORDER BY (c1 DESC, c2 ASC) AND {KEEP}"
        ),
        format!("CREATE TABLE \"Odd_Names\".\"Select\" (\"from\" int PRIMARY KEY, \"Straße / €\" text, \"a\"\"b\" int) WITH {KEEP}"),
        "INSERT INTO \"Odd_Names\".\"Select\" (\"from\", \"Straße / €\", \"a\"\"b\") VALUES (1, 'x', 2)".into(),
        format!("CREATE TABLE released.altered (k int PRIMARY KEY, stays text, goes text) WITH {KEEP}"),
        "INSERT INTO released.altered (k, stays, goes) VALUES (1, 'before', 'gone')".into(),
        "ALTER TABLE released.altered DROP goes".into(),
        "ALTER TABLE released.altered ADD goes int".into(),
        "ALTER TABLE released.altered ADD came list<text>".into(),
        "ALTER TABLE released.altered WITH comment = 'altered' AND default_time_to_live = 0".into(),
        "INSERT INTO released.altered (k, stays, came) VALUES (2, 'after', ['new'])".into(),
        format!("CREATE TABLE released.truncated (k int PRIMARY KEY, v text) WITH {KEEP}"),
        "INSERT INTO released.truncated (k, v) VALUES (1, 'gone')".into(),
        "TRUNCATE released.truncated".into(),
        "INSERT INTO released.truncated (k, v) VALUES (2, 'new')".into(),
        "CREATE TABLE released.dropped (k int PRIMARY KEY)".into(),
        "INSERT INTO released.dropped (k) VALUES (1)".into(),
        "DROP TABLE released.dropped".into(),
        format!("CREATE TABLE released.expiring (k int PRIMARY KEY, v text) WITH {KEEP}"),
        "INSERT INTO released.expiring (k, v) VALUES (1, 'for a second') USING TTL 1".into(),
        "INSERT INTO released.expiring (k, v) VALUES (2, 'for 19 years') USING TTL 599184000".into(),
    ]);
    for partition in 0..4 {
        statements
            .push(format!("INSERT INTO released.events (p, q, fixed) VALUES ('p', {partition}, 'static {partition}')"));
        for row in 0..12 {
            let id = format!("{row:08x}-29bb-11e5-b345-feff819cdc9f");
            statements.push(format!(
                "INSERT INTO released.events (p, q, c1, c2, v, w) VALUES ('p', {partition}, {id}, {row}.5, 'row {row}', \
                 {{{row}, {partition}}}) USING TIMESTAMP 1700000000000000"
            ));
        }
    }
    statements.extend(
        [
            "DELETE FROM released.events WHERE p = 'p' AND q = 1",
            "DELETE FROM released.events WHERE p = 'p' AND q = 2 AND c1 > 00000003-29bb-11e5-b345-feff819cdc9f AND c1 <= \
             00000008-29bb-11e5-b345-feff819cdc9f",
            "DELETE v FROM released.events WHERE p = 'p' AND q = 2 AND c1 = 00000001-29bb-11e5-b345-feff819cdc9f AND c2 = 1.5",
            "DELETE FROM released.events WHERE p = 'p' AND q = 3 AND c1 = 00000000-29bb-11e5-b345-feff819cdc9f AND c2 = 0.5",
            "UPDATE released.events SET w = w - {3} WHERE p = 'p' AND q = 3 AND c1 = 00000001-29bb-11e5-b345-feff819cdc9f AND \
             c2 = 1.5",
            "DELETE u[0], w['launch'] FROM released.types WHERE k = 1",
        ]
        .map(str::to_owned),
    );
    statements
}

/// Made while the third node is away: the others keep them as hints.
pub const HINTED: &[&str] = &[
    "INSERT INTO released.types (k, m, v) VALUES (4, 'a hint', {'hinted'})",
    "UPDATE released.types SET m = 'changed meanwhile', v = v + {'c'} WHERE k = 1",
    "DELETE FROM released.types WHERE k = 2",
    "DELETE fixed FROM released.events WHERE p = 'p' AND q = 0",
    "DELETE FROM released.events WHERE p = 'p' AND q = 0 AND c1 < 00000004-29bb-11e5-b345-feff819cdc9f",
    "INSERT INTO released.truncated (k, v) VALUES (3, 'hinted')",
];

/// Queries that must return the same results as on the release.
pub const QUERIES: &[&str] = &[
    "SELECT * FROM released.types WHERE k IN (1, 2, 3, 4)",
    "SELECT * FROM released.events WHERE p = 'p' AND q IN (0, 1, 2, 3)",
    "SELECT p, q, c2, writetime(v) FROM released.events WHERE p = 'p' AND q = 3",
    "SELECT * FROM \"Odd_Names\".\"Select\"",
    "SELECT * FROM released.altered WHERE k IN (1, 2)",
    "SELECT * FROM released.truncated WHERE k IN (1, 2, 3)",
    "SELECT * FROM released.expiring WHERE k IN (1, 2)",
    "SELECT keyspace_name, durable_writes, replication FROM system_schema.keyspaces WHERE keyspace_name IN ('released', \
     'Odd_Names')",
    "SELECT table_name, comment, gc_grace_seconds, default_time_to_live, id FROM system_schema.tables WHERE keyspace_name = \
     'released'",
    "SELECT table_name, column_name, type, kind, clustering_order, position FROM system_schema.columns WHERE keyspace_name \
     IN ('released', 'Odd_Names')",
];

/// Runs statements that have to succeed.
pub async fn run(session: &Session, statements: &[impl AsRef<str>], level: ConsistencyLevel) {
    let options = QueryOptions::default().consistency(level);
    for statement in statements.iter().map(AsRef::as_ref) {
        session.query(statement, &[], &options).await.unwrap_or_else(|error| panic!("{statement}: {error}"));
    }
}

/// The queries with their results as text.
pub async fn contents(session: &Session, queries: &[&str], level: ConsistencyLevel) -> String {
    let mut text = String::new();
    for query in queries {
        text += &format!("{query}\n");
        let result = session.query(query, &[], &QueryOptions::default().consistency(level)).await.unwrap();
        for row in result.rows() {
            let values: Vec<String> = row.values().iter().map(|value| value.to_literal()).collect();
            text += &format!("  {}\n", values.join(" | "));
        }
    }
    text
}
