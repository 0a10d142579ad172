//! The advice for a query that needs ALLOW FILTERING.

use super::{assert_says, between};
use crate::shell::Shell;

const SCHEMA: &str = "CREATE TYPE span (length duration); CREATE TYPE trip (took frozen<span>); CREATE TYPE place (zip int);
    CREATE TABLE t (p int, q int, c int, d int, s int STATIC, v int, \"Order\" text, known int, m map<int, int>, l list<int>,
        f frozen<set<int>>, took duration, trip frozen<trip>, home frozen<place>, PRIMARY KEY ((p, q), c, d));
    CREATE INDEX known ON t (known);
    INSERT INTO t (p, q, c, d, s, v, \"Order\", known, m, l, f, home) VALUES (1, 1, 1, 1, 1, 1, 'a', 1, {1: 1}, [1], {1}, {zip: 1});
    INSERT INTO t (p, q, c, d, s, v) VALUES (2, 2, 2, 2, 2, 2);
    CREATE TABLE hits (k int, c int, n counter, PRIMARY KEY (k, c));
    CREATE TABLE old (k int, c int, v int, PRIMARY KEY (k, c)) WITH COMPACT STORAGE;
    CREATE TABLE users (id int PRIMARY KEY, email text, age int);
    CREATE MATERIALIZED VIEW by_email AS SELECT * FROM users WHERE email IS NOT NULL AND id IS NOT NULL PRIMARY KEY (email, id);
    INSERT INTO users (id, email, age) VALUES (1, 'ada', 36)";

/// Creates the advised indexes, checks that the query finds its row, and drops them again. Returns their number.
fn follow(shell: &Shell, query: &str) -> usize {
    let advised = between(&shell.error(query), "without a scan: ", "\n");
    let rows = shell.rows(&format!("{query} ALLOW FILTERING; {advised} {query}"));
    assert!(matches!(&rows[..], [before, after] if before == after), "{query}: {rows:?}");
    let names = shell.ok("FORMAT csv; SELECT index_name FROM system_schema.indexes WHERE keyspace_name = 'ks'");
    let drops: Vec<String> =
        names.lines().filter(|name| name.contains("_idx")).map(|name| format!("DROP INDEX \"{name}\";")).collect();
    shell.ok(&drops.concat());
    drops.len()
}

#[test]
fn advised_indexes_are_accepted_and_answer_the_query() {
    let shell = Shell::start("advice-indexes", SCHEMA);
    for (condition, indexes) in [
        ("v > -1 AND v < 2", 1),
        ("v IN (1, 3) AND \"Order\" LIKE 'a%'", 2),
        ("known = 1 AND s BETWEEN 0 AND 1", 1),
        ("p = 1", 1),
        ("c = 1 AND v = 1", 2),
        ("(c, d) = (1, 1)", 2),
        ("p = 1 AND q = 1 AND c = 1 AND d > 0 AND v = 1", 1),
        ("m CONTAINS KEY 1 AND m CONTAINS 1 AND m[1] = 1", 3),
        ("l CONTAINS 1 AND f = {1} AND home = {zip: 1}", 3),
    ] {
        assert_eq!(follow(&shell, &format!("SELECT * FROM t WHERE {condition}")), indexes, "{condition}");
    }
    for query in [
        "t WHERE v != 1",
        "t WHERE v = 1 AND l NOT CONTAINS 1",
        "t WHERE f CONTAINS 1",
        "t WHERE took = 1h",
        "t WHERE trip = {took: {length: 1h}}",
        "users WHERE id > 1 AND age = 1",
        "hits WHERE c = 1",
        "old WHERE v = 1",
        "by_email WHERE age = 36",
        "system_schema.tables WHERE comment = ''",
    ] {
        let error = shell.error(&format!("SELECT * FROM {query}"));
        assert!(error.contains("finds rows by") && !error.contains("CREATE INDEX"), "{query}: {error}");
    }
    let table = between(&shell.error("SELECT * FROM by_email WHERE age = 36"), "query its table ", ".\n");
    follow(&shell, &format!("SELECT * FROM {table} WHERE age = 36"));

    let target = between(&shell.error("CREATE INDEX ON t (f)"), "by using the '", "'");
    assert_eq!(shell.rows(&format!("CREATE INDEX ON t ({target}); SELECT p FROM t WHERE f = {{1}}")).len(), 1);
}

#[test]
fn the_advised_text_index_answers_searches_for_words() {
    let shell = Shell::start(
        "advice-text",
        "CREATE TABLE t (k int PRIMARY KEY, body text); INSERT INTO t (k, body) VALUES (7, 'Green tea')",
    );
    let advised =
        between(&shell.error("SELECT k FROM t WHERE body LIKE '%tea%'"), "whole words, a text index is faster: ", "\n");
    let (create, relation) = advised.split_once(" Then search with ").unwrap();
    assert_says(&shell.ok(&format!("{create} SELECT k FROM t WHERE {relation}")), "7");
    for query in ["SELECT k FROM t WHERE body : 'TEA'", "SELECT k FROM t ORDER BY body BM25 OF 'tea' LIMIT 1"] {
        shell.ok("DROP INDEX t_body_idx");
        let create = between(&shell.error(query), "needs a text index: ", "}");
        assert_says(&shell.ok(&format!("{create}}}; {query}")), "7");
    }
}

#[test]
fn a_text_index_warns_about_equals_and_the_advised_index_compares_whole_texts() {
    let shell = Shell::start(
        "advice-equals",
        "CREATE TABLE t (k int PRIMARY KEY, title text, name text); INSERT INTO t (k, title, name) VALUES (1, 'Dune', 'Ada L');
        INSERT INTO t (k, title) VALUES (2, 'Children of Dune'); INSERT INTO t (k, title) VALUES (3, 'It')",
    );
    let created = shell.run("CREATE INDEX ON t (title) USING 'sai' WITH OPTIONS = {'index_analyzer': 'english'}");
    let query = "SELECT k FROM t WHERE title = 'Dune'";
    assert_eq!(shell.run(query).stderr, created.stderr);
    assert_eq!(shell.rows("SELECT k FROM t WHERE title = 'It'"), [r#"{"k": 3}"#]);
    shell.ok(&between(&created.stderr, "add an index: ", "\n"));
    assert_eq!((shell.rows(query), shell.run(query).stderr), (vec![r#"{"k": 1}"#.to_owned()], String::new()));

    shell.ok("CREATE INDEX ON t (name) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}");
    assert_eq!(shell.rows("SELECT k FROM t WHERE name : 'ADA l'"), [r#"{"k": 1}"#]);
    let ranking = "SELECT k FROM t ORDER BY name BM25 OF 'ada' LIMIT 1";
    let create = between(&shell.error(ranking), "needs a text index: ", "}");
    assert_eq!(shell.rows(&format!("{create}}}; {ranking}")), [r#"{"k": 1}"#]);
}
