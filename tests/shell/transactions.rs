//! Transactions and transactional tables in the shell.

use super::Shell;
use crate::harness::{Cluster, wait_until};

#[test]
fn the_advice_for_begin_is_a_transaction_that_works() {
    let shell = Shell::on(
        Cluster::of("shell-transactions", 1),
        "CREATE TABLE t (a int PRIMARY KEY, b int); INSERT INTO t (a, b) VALUES (1, 7)",
    );
    let advice = shell.error("BEGIN;").replace('\n', " ");
    let example = &advice[advice.find("BEGIN TRANSACTION").unwrap()..advice.find(" To write").unwrap()];
    assert!(shell.error(example).contains("transactional_mode"));
    // The table opens one write timeout later, so this node has the default.
    shell.ok("ALTER TABLE t WITH transactional_mode = 'full'; INSERT INTO t (a, b) VALUES (2, 0)");
    wait_until("the table is open for transactions", || shell.run(example).code == Some(0));
    shell.write("again.cql", example.replace("; ", ";\n"));
    shell.ok("SOURCE 'again.cql'");
    assert_eq!(shell.rows("SELECT * FROM t"), [r#"{"a": 1, "b": 2}"#, r#"{"a": 2, "b": 5}"#]);
    assert!(shell.ok(&format!("EXPLAIN {example}")).contains("2 partitions"));
    assert!(shell.ok("DESCRIBE TABLE t").contains("transactional_mode = 'full'"));
    assert!(shell.error("ALTER TABLE t WITH transactional_mode = 'off'").contains("cannot be switched off"));
}

#[test]
fn copy_writes_the_last_row_of_each_key() {
    let schema = "CREATE TABLE t (k int PRIMARY KEY, v int, l list<int>) WITH transactional_mode = 'mixed_reads'";
    let shell = Shell::start("shell-transactions-copy", schema);
    shell.write("rows.csv", String::from_iter((0..300).map(|row| format!("{},[1],{}\n", row % 50, 300 - row))));
    shell.ok("COPY t (k, l, v) FROM 'rows.csv' WITH CHUNKSIZE = 70 AND TTL = 100000");
    let expected = r#"{"rows": 50, "highest": 50, "lowest": 1, "expiring": 50}"#;
    assert_eq!(
        shell.rows("SELECT count(*) AS rows, max(v) AS highest, min(v) AS lowest, count(ttl(v)) AS expiring FROM t"),
        [expected]
    );
    shell.ok("COPY t TO 'times.csv' WITH KEEPTIMES = true");
    assert!(shell.error("COPY t FROM 'times.csv' WITH KEEPTIMES = true").contains("transactional_mode"));
    shell.ok("CREATE TABLE u (k int PRIMARY KEY, v int, l list<int>); COPY u FROM 'times.csv' WITH KEEPTIMES = true");
    shell.ok("ALTER TABLE u WITH transactional_mode = 'mixed_reads'");
    assert_eq!(shell.rows("SELECT k, v, writetime(v) FROM u"), shell.rows("SELECT k, v, writetime(v) FROM t"));
}
