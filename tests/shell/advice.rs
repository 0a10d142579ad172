//! Somebody who writes SQL, or has stopped a node, is told what to do.

use super::Shell;
use crate::harness::{Cluster, wait_until};

#[test]
fn sql_gets_a_sentence_that_says_what_to_write_in_cql() {
    let shell = Shell::start("shell-advice", "CREATE TABLE t (k int, c int, v text, PRIMARY KEY (k, c))");
    for (statement, advice) in [
        ("SELECT * FROM t a LEFT JOIN u b ON a.k = b.k", "no JOIN"),
        ("SELECT * FROM t WHERE k = 1 OR k = 2", "column IN (a, b)"),
        ("SELECT * FROM t WHERE k IN (SELECT k FROM t)", "no subqueries"),
        ("SELECT * FROM t LIMIT 5 OFFSET 5", "no OFFSET"),
        ("SELECT * FROM t WHERE v IS NULL", "cannot search for null"),
        ("SELECT * FROM t WHERE v = \"Sun\"", "single quotes"),
        ("SELECT * FROM t WHERE v = ‘Sun’", "typographic quote"),
        ("SELECT * FROM t WHERE c <> 1", "Write !="),
        ("SELECT `k` FROM t", "double quotes"),
        ("SELECT 1", "FROM system.local"),
        (
            "SELECT * FROM t WHERE v = 'a'",
            "by k, and then by c. To search by v without a scan: CREATE INDEX ON ks.t (v);",
        ),
        ("SELECT * FROM t ORDER BY c", "within one partition"),
        ("SELECT * FROM t WHERE k = 1 ORDER BY v", "within one partition"),
        ("CREATE TABLE u (k int PRIMARY KEY, v varchar(20))", "write text"),
        ("CREATE TABLE u (k integer PRIMARY KEY)", "write int"),
        ("CREATE TABLE u (k int PRIMARY KEY AUTO_INCREMENT)", "no sequences"),
        ("CREATE TABLE u (k int PRIMARY KEY, v int DEFAULT 0)", "no defaults"),
        ("CREATE TABLE u (k int)", "needs a primary key"),
        ("CREATE DATABASE shop", "CREATE KEYSPACE name"),
        ("CREATE KEYSPACE shop", "number of replicas"),
        ("ALTER TABLE t ADD COLUMN w int", "Leave out the word COLUMN"),
        ("INSERT INTO t VALUES (1, 2, 'a')", "name its columns"),
        ("INSERT INTO t (k, c) VALUES (1, 2), (3, 4)", "one row"),
        ("DELETE FROM t", "TRUNCATE"),
        ("UPDATE t SET v = 'a'", "whole primary key"),
        ("BEGIN;", "BEGIN BATCH"),
        ("CREATE OR REPLACE VIEW v AS SELECT * FROM t", "only materialized views"),
        ("CREATE MATERIALIZED VIEW v AS SELECT * FROM t WHERE v IS NOT NULL", "PRIMARY KEY (email, id)"),
        ("REFRESH MATERIALIZED VIEW v", "no refresh"),
        ("SELECT * FROM ks.order", "reserved"),
        ("SELECT k, desc FROM order", "reserved"),
        ("SELECT * FROM t WHERE order = 1", "reserved"),
        ("INSERT INTO t (from, to) VALUES (1, 2)", "reserved"),
        ("COMMIT", "BEGIN TRANSACTION LET"),
        ("BEGIN TRANSACTION IF a.v = 1 OR a.v = 2 THEN END IF COMMIT TRANSACTION", "joined with AND"),
        ("BEGIN TRANSACTION IF a.v = 1 THEN DELETE FROM t WHERE k = 1; ELSE END IF COMMIT TRANSACTION", "no ELSE"),
        ("BEGIN TRANSACTION DELETE FROM t WHERE k = 1; SELECT a.v; COMMIT TRANSACTION", "in this order"),
        ("SELECT * FORM t", "Did you mean FROM?"),
    ] {
        let error = shell.error(statement);
        assert!(error.contains(advice), "{statement}: {error}");
    }
    for statement in ["SELECT k, FROM t", "SELECT * FROM WHERE k = 1", "ALTER TABLE t ADD INDEX i (v)"] {
        assert!(!shell.error(statement).contains("reserved"), "{statement}");
    }
    assert!(shell.ok("SHOW TABLES\nSHOW CREATE TABLE t\n\\x\nHELP DROP TABLE").contains("CREATE TABLE ks.t"));
    assert!(shell.ok("EXPLAIN SELECT * FROM t WHERE k = 1").contains("\n ├─ "));
    assert!(!shell.ok("EXPLAIN SELECT * FROM t WHERE k = 1").contains(" \n"));
}

#[test]
fn the_sample_survives_a_stopped_node_and_an_error_names_that_node() {
    let mut shell = Shell::on(Cluster::of("shell-unavailable", 2), "CONSISTENCY ALL\nSAMPLE");
    shell.cluster.node(1).kill();
    let expected = format!("it needs 2 replicas, and 1 is available. Down: {}", shell.cluster.address(1));
    wait_until("the node is named", || {
        shell.error("CONSISTENCY ALL\nSELECT * FROM sample.planets").contains(&expected)
    });
    assert!(shell.ok("SELECT * FROM sample.moons").contains("(13 rows)"));
}

#[test]
fn a_script_may_have_comments_with_a_hash_and_a_copy_without_a_semicolon() {
    let shell = Shell::start("shell-hash", "CREATE TABLE t (k int PRIMARY KEY, v text)");
    let script = "TRUNCATE t;\n# it's a comment\nINSERT INTO t (k, v) # here; too\nVALUES (1, '# a'); #end\n\
                  COPY t TO STDOUT WITH HEADER = true\nCONSISTENCY ALL\nINSERT INTO t (k, v) VALUES (2, 'b');\n";
    shell.write("script.cql", script);
    let piped = format!("{script}COPY t FROM STDIN\n3,#c\n\\.\n");
    for (arguments, input, rows) in [(&["-f", "script.cql"][..], "", 2), (&[], &piped, 3)] {
        let ended = super::ended(&mut shell.command(arguments), input.as_bytes());
        assert!(ended.code == Some(0) && ended.stdout.contains("k,v\n1,# a\n"), "{ended:?}");
        assert_eq!(shell.rows("SELECT * FROM t").len(), rows);
    }
}
