//! Conditional statements and batches: what they write, what they return, and what is refused.

use starling_cql_lite::ast::{BatchKind, Permission};
use starling_query::plan::{BindContext, BoundValue, BoundValues, Operation, Verdict, bind_batch};
use starling_storage::model::ReadResult;

use super::support::{Db, START_S, int};

/// Partition 1 has only a static value, 2 has only rows, and 3 has both.
fn db() -> Db {
    let mut db = Db::new(&[
        "CREATE TABLE t (k int PRIMARY KEY, v int, l list<int>)",
        "CREATE TABLE w (k int, c int, s int static, v int, x int, PRIMARY KEY (k, c))",
    ]);
    db.run("INSERT INTO w (k, s) VALUES (1, 10)");
    db.run("UPDATE w SET s = 30 WHERE k = 3");
    for (k, c) in [(2, 1), (2, 2), (3, 1), (3, 2)] {
        db.run(&format!("INSERT INTO w (k, c, v, x) VALUES ({k}, {c}, {c}, 0)"));
    }
    db
}

fn check(db: &mut Db, cases: &[(&str, &str)]) {
    for (cql, expected) in cases {
        assert_eq!(db.attempt(cql, &[]).unwrap_or_else(|error| error.to_string()), *expected, "{cql}");
    }
}

fn batch(statements: &[&str]) -> String {
    format!("BEGIN BATCH {} APPLY BATCH", statements.join("; "))
}

#[test]
fn a_rejected_write_returns_the_row_and_changes_nothing() {
    check(
        &mut db(),
        &[
            ("UPDATE t SET v = 1 WHERE k = 1 IF EXISTS", "false"),
            ("UPDATE t SET v = 1 WHERE k = 1 IF v = 1", "false"),
            ("INSERT INTO t (k, v) VALUES (1, 1) IF NOT EXISTS", "true"),
            ("INSERT INTO t JSON '{\"k\": 1, \"v\": 2}' IF NOT EXISTS", "k|l|v false|1|null|1"),
            ("UPDATE t SET v = 3 WHERE k = 1 IF v > 0 AND l = [1] AND v < 9", "v|l false|1|null"),
            ("UPDATE t SET v = 3 WHERE k IN (1) IF v = 1", "true"),
            ("DELETE FROM t WHERE k = 1 IF v = 1", "v false|3"),
            ("DELETE v FROM t WHERE k = 1 IF v = 3", "true"),
            ("DELETE FROM t WHERE k = 1 IF EXISTS", "true"),
            ("DELETE FROM t WHERE k = 1 IF EXISTS", "false"),
        ],
    );
}

/// The results are those of Cassandra 5.0.
#[test]
fn a_conditional_update_adds_to_numbers_and_appends_to_text() {
    let mut db = Db::new(&["CREATE TABLE a (k int, c int, s int static, v int, t text, PRIMARY KEY (k, c))"]);
    db.run("INSERT INTO a (k, c, s, v, t) VALUES (1, 1, 5, 1, 'a')");
    db.run("INSERT INTO a (k, c) VALUES (1, 2)");
    let refused = |operation: &str| format!("Invalid operation ({operation}) for non counter column v");
    check(
        &mut db,
        &[
            ("UPDATE a SET v = v + 1, v = v + 2, t = t + 'b' WHERE k = 1 AND c = 1 IF EXISTS", "true"),
            ("UPDATE a SET v += 10 WHERE k = 1 AND c = 1 IF t = 'a'", "t false|'ab'"),
            ("UPDATE a SET v = v + 1, t = t + 'x' WHERE k = 1 AND c = 2 IF EXISTS", "true"),
            ("UPDATE a SET s = s + 1 WHERE k = 1 IF s > 0", "true"),
            ("UPDATE a SET v = v + -1 WHERE k = 1 AND c = 1 IF s = 6", "true"),
        ],
    );
    assert_eq!(db.rows("SELECT s, v, t FROM a WHERE k = 1"), ["6|3|'ab'", "6|null|null"]);
    for (operation, condition) in [("v = v + 1", ""), ("v = v - 1", "IF EXISTS")] {
        let error =
            db.attempt(&format!("UPDATE a SET {operation} WHERE k = 1 AND c = 1 {condition}"), &[]).unwrap_err();
        assert!(error.to_string().contains(&refused(operation)), "{error}");
    }
}

#[test]
fn static_conditions_see_the_partition() {
    check(
        &mut db(),
        &[
            ("UPDATE w SET s = 0 WHERE k = 0 IF s = 7", "false"),
            ("UPDATE w SET s = 0 WHERE k = 1 IF s = 7", "s false|10"),
            ("UPDATE w SET s = 0 WHERE k = 2 IF s = 7", "s false|null"),
            ("UPDATE w SET v = 0 WHERE k = 3 AND c = 2 IF s = 7 AND v = 2", "v|s false|2|30"),
            ("UPDATE w SET v = 0 WHERE k = 3 AND c = 5 IF v = 7", "false"),
            ("UPDATE w SET s = 0 WHERE k = 3 AND c = 5 IF v = 7", "v false|null"),
            ("UPDATE w SET s = 0 WHERE k = 2 IF EXISTS", "k|c|s|v|x false|2|1|null|null|null"),
            ("INSERT INTO w (k, c) VALUES (3, 1) IF NOT EXISTS", "k|c|s|v|x false|3|1|null|1|0"),
            ("INSERT INTO w (k, c, s) VALUES (3, 1, 0) IF NOT EXISTS", "k|c|s|v|x false|3|1|30|1|0"),
            ("INSERT INTO w (k, s) VALUES (1, 0) IF NOT EXISTS", "k|c|s|v|x false|1|null|10|null|null"),
            ("INSERT INTO w (k, s) VALUES (2, 20) IF NOT EXISTS", "true"),
            ("UPDATE w SET v = 0 WHERE k = 1 AND c = 5 IF s = 10", "true"),
            ("UPDATE w SET s = 31 WHERE k = 3 AND c = 1 IF v = 1", "true"),
            ("DELETE s FROM w WHERE k = 3 IF s = 31", "true"),
            ("DELETE s FROM w WHERE k = 3 IF s = 31", "s false|null"),
        ],
    );
}

#[test]
fn a_batch_tests_the_state_before_it_and_returns_each_row() {
    let mut db = db();
    let [first, second, missing] = [1, 2, 9].map(|c| format!("UPDATE w SET v = 7 WHERE k = 3 AND c = {c} IF"));
    let wrong = batch(&[&format!("{second} x = 7"), &format!("{first} s = 30 AND v = 1"), &format!("{missing} v = 1")]);
    let exists = batch(&[&format!("{first} v = 1"), &format!("{missing} EXISTS"), "UPDATE w SET s = 0 WHERE k = 3"]);
    let right = batch(&[&format!("{first} v = 1"), &format!("{first} v < 2"), "INSERT INTO w (k, c) VALUES (3, 3)"]);
    check(
        &mut db,
        &[
            (&wrong, "k|c|x|v|s false|3|1|0|1|30 false|3|2|0|2|30"),
            (&exists, "k|c|s|v|x false|3|1|null|1|0"),
            (&right, "true"),
        ],
    );
    assert_eq!(db.rows("SELECT c, v FROM w WHERE k = 3"), ["1|7", "2|2", "3|null"]);
    let insert = db.prepare("INSERT INTO w (k, c) VALUES (3, ?)").unwrap();
    let update = db.prepare("UPDATE w SET v = 0 WHERE k = 3 AND c = ? IF v = ?").unwrap();
    for (expected, answer) in [(1, "false|3|2|2"), (2, "true")] {
        let statements = vec![(&insert, vec![int(3 + expected)]), (&update, vec![int(2), int(expected)])];
        let Ok(Operation::Conditional(write)) = bind_batch(BatchKind::Unlogged, statements, &db.context()) else {
            panic!("not conditional")
        };
        assert_eq!(db.decide(&write).unwrap().text(), [answer]);
    }
    assert_eq!(db.rows("SELECT c FROM w WHERE k = 3 AND c > 3"), ["5"]);
}

#[test]
fn a_batch_can_replace_a_partition_or_range_but_not_a_row() {
    let mut db = db();
    for (deleted, c, left) in [(" AND c = 5", 5, "1 2"), (" AND c > 1", 6, "1 6"), ("", 7, "7")] {
        let insert = format!("INSERT INTO w (k, c) VALUES (2, {c}) IF NOT EXISTS");
        check(&mut db, &[(&batch(&[&format!("DELETE FROM w WHERE k = 2{deleted}"), &insert]), "true")]);
        assert_eq!(db.rows("SELECT c FROM w WHERE k = 2").join(" "), left);
    }
    db.run("INSERT INTO t (k, l) VALUES (1, [1])");
    check(&mut db, &[(&batch(&["DELETE FROM t WHERE k = 1", "UPDATE t SET v = 2 WHERE k = 1 IF EXISTS"]), "true")]);
    assert_eq!(db.rows("SELECT * FROM t"), ["1|null|2"]);
}

#[test]
fn operations_on_lists_use_the_read_of_the_conditions() {
    let mut db = db();
    db.run("INSERT INTO t (k, l) VALUES (1, [1, 2, 3])");
    check(
        &mut db,
        &[
            ("UPDATE t SET l[0] = 7, l = l - [2], l = [0] + l WHERE k = 1 IF l[1] = 2", "true"),
            ("UPDATE t SET l[9] = 7 WHERE k = 1 IF v = 1", "v false|null"),
            ("UPDATE t SET l[9] = 7 WHERE k = 1 IF EXISTS", "List index 9 out of bound, list has size 3"),
            ("DELETE l[2] FROM t WHERE k = 1 IF l = [0, 7, 3]", "true"),
        ],
    );
    assert_eq!(db.rows("SELECT l FROM t"), ["[0, 7]"]);
    db.ddl("ALTER TABLE w ADD l list<int>");
    db.run("UPDATE w SET l = [1] WHERE k = 3 AND c = 2");
    let change = "UPDATE w SET l[0] = 5 WHERE k = 3 AND c = 2";
    check(
        &mut db,
        &[
            (&batch(&[change, "UPDATE w SET x = 1 WHERE k = 3 AND c = 1 IF v = 9"]), "k|c|v false|3|1|1"),
            (&batch(&[change, "UPDATE w SET s = 1 WHERE k = 3 IF s = 30"]), "true"),
        ],
    );
    assert_eq!(db.rows("SELECT l FROM w WHERE k = 3 AND c = 2"), ["[5]"]);
}

#[test]
fn the_ballot_is_the_timestamp_and_expired_rows_do_not_exist() {
    let mut db = db();
    let cql = batch(&[
        "INSERT INTO w (k, c, v) VALUES (5, 1, 1) IF NOT EXISTS USING TTL 10",
        "INSERT INTO w (k, c, v) VALUES (5, 2, 1) USING TIMESTAMP 5",
    ]);
    let context = BindContext { client_timestamp_us: Some(9), ..db.context() };
    let Ok(Operation::Conditional(write)) = db.prepare(&cql).unwrap().bind(BoundValues::NONE, &context) else {
        panic!("not conditional")
    };
    db.now_s += 3;
    assert_eq!(db.decide(&write).unwrap().text(), ["true"]);
    let ballot = db.context().stamp;
    assert_eq!(
        db.rows("SELECT writetime(v), ttl(v) FROM w WHERE k = 5"),
        [format!("{ballot}|10"), format!("{ballot}|null")]
    );
    db.now_s += 9;
    assert_eq!(db.decide(&write).unwrap().text(), ["false|5|1|null|1|null"]);
    db.now_s += 1;
    assert_eq!(db.decide(&write).unwrap().text(), ["true"]);
}

#[test]
fn generated_keys_are_the_same_in_the_read_and_the_write() {
    let mut db = Db::new(&["CREATE TABLE g (k uuid, c timeuuid, v uuid, PRIMARY KEY (k, c))"]);
    let write =
        db.bind_conditional("INSERT INTO g (k, c, v) VALUES (uuid(), now(), uuid()) IF NOT EXISTS", &[]).unwrap();
    assert_eq!(db.decide(&write).unwrap().text(), ["true"]);
    let again = db.decide(&write).unwrap();
    assert_eq!(again.names(), ["[applied]", "k", "c", "v"]);
    assert_ne!(again.rows[0][1], again.rows[0][3]);
}

#[test]
fn unset_values_write_nothing() {
    let write = db().bind_conditional("UPDATE t SET v = ? WHERE k = 1 IF v = null", &[BoundValue::Unset]).unwrap();
    assert_eq!(write.evaluate(&ReadResult::default(), 1, START_S).unwrap(), Verdict::Apply(None));
}

#[test]
fn a_row_with_only_dropped_columns_does_not_exist() {
    let mut db = db();
    db.run("UPDATE t SET v = 1 WHERE k = 1");
    db.ddl("ALTER TABLE t DROP v");
    check(
        &mut db,
        &[("DELETE FROM t WHERE k = 1 IF EXISTS", "false"), ("INSERT INTO t (k) VALUES (1) IF NOT EXISTS", "true")],
    );
}

#[test]
fn conditions_need_select_and_results_are_masked() {
    let mut db = Db::new(&["CREATE TABLE p (k int PRIMARY KEY, name text MASKED WITH mask_inner(1, 1), n int)"]);
    db.run("INSERT INTO p (k, name, n) VALUES (1, 'Alice', 1)");
    for (condition, tested) in [("n = 2", &[][..]), ("name = 'Bob'", &["name"])] {
        let prepared = db.prepare(&format!("DELETE FROM p WHERE k = 1 IF {condition}")).unwrap();
        assert_eq!(prepared.masked().unwrap().1, tested);
        let mut needed = Vec::new();
        let checked = prepared.check_tables(|permission, _| {
            needed.push(permission);
            Ok(())
        });
        assert_eq!((checked, needed), (Ok(()), vec![Permission::Modify, Permission::Select]));
    }
    let mut write = db.bind_conditional("INSERT INTO p (k) VALUES (1) IF NOT EXISTS", &[]).unwrap();
    assert_eq!(db.decide(&write).unwrap().text(), ["false|1|1|'Alice'"]);
    write.mask();
    assert_eq!(db.decide(&write).unwrap().text(), ["false|1|1|'A***e'"]);
}

#[test]
fn invalid_statements_are_refused_before_the_read() {
    let mut db = db();
    for (cql, message) in [
        ("INSERT INTO t (k) VALUES (1) IF NOT EXISTS USING TIMESTAMP 1", "custom timestamp for conditional updates"),
        ("UPDATE t USING TTL -1 SET l[0] = 1 WHERE k = 1 IF EXISTS", "A TTL must be greater or equal to 0"),
        ("UPDATE t SET l[null] = 1 WHERE k = 1 IF EXISTS", "Invalid null value for list index"),
        (
            "UPDATE t SET v = 1 WHERE k IN () IF v = 1",
            "IN on the partition key is not supported with conditional updates",
        ),
        (
            "DELETE v FROM w WHERE k = 1 AND c IN (1, 2) IF EXISTS",
            "key columns is not supported with conditional deletions",
        ),
        ("UPDATE w SET s = 1 WHERE k = 1 AND c = 1 IF s = 1", "the UPDATE statement modifies only static columns"),
        ("UPDATE w SET s = 1 WHERE k = 1 IF v = 1", "Some clustering keys are missing: c"),
        ("DELETE FROM w WHERE k = 1 IF s = 1", "with equality relations in order to delete non static columns"),
        ("DELETE FROM w WHERE k = 1 AND c > 1 IF EXISTS", "in order to delete non static columns"),
        ("DELETE v FROM w WHERE k = 1 AND c > 1 IF EXISTS", "in order to delete non static columns"),
        ("DELETE s FROM w WHERE k = 1 IF v = 1", "in order to use IF condition on non static columns"),
        ("BEGIN BATCH USING TIMESTAMP 1 DELETE FROM t WHERE k = 1 IF EXISTS APPLY BATCH", "for conditional BATCH"),
    ] {
        let error = db.error(cql);
        assert!(error.contains(message), "{cql}: {error}");
    }
    for (other, message) in [
        ("DELETE FROM t WHERE k = 1", "Batch with conditions cannot span multiple tables"),
        ("DELETE FROM w WHERE k = 2", "Batch with conditions cannot span multiple partitions"),
        ("DELETE FROM w WHERE k IN (1, 2)", "IN on the partition key is not supported with conditional deletions"),
        (
            "DELETE FROM w WHERE k = 1 AND c = 1 IF EXISTS",
            "Cannot mix IF EXISTS and IF NOT EXISTS conditions for the same row",
        ),
        ("DELETE FROM w WHERE k = 1 AND c = 1 IF v = 1", "Cannot mix IF conditions and IF NOT EXISTS for the same row"),
    ] {
        assert_eq!(db.error(&batch(&["INSERT INTO w (k, c) VALUES (1, 1) IF NOT EXISTS", other])), message);
    }
}

#[test]
fn a_constraint_tests_the_result_of_an_addition() {
    let mut db = Db::new(&["CREATE TABLE stock (k int PRIMARY KEY, v int CHECK v >= 0)"]);
    db.run("INSERT INTO stock (k, v) VALUES (1, 3)");
    let take = "UPDATE stock SET v = v + -2 WHERE k = 1 IF EXISTS";
    assert_eq!(db.attempt(take, &[]).unwrap(), "true");
    assert!(db.attempt(take, &[]).unwrap_err().to_string().contains("It should be v >= 0"));
    assert_eq!(db.rows("SELECT v FROM stock"), ["1"]);
}

/// Cassandra 5.0 keeps the greatest of the sums, and so loses additions.
#[test]
fn all_additions_to_one_cell_count() {
    let mut db = Db::new(&["CREATE TABLE a (k int, c int, s int static, v int, t text, PRIMARY KEY (k, c))"]);
    let update = |assignments: &str, c: i32| format!("UPDATE a SET {assignments} WHERE k = 1 AND c = {c}");
    for (statements, expected) in [
        (vec![("v = v + -10", 1), ("v = v + 10", 1)], ["5|100|'a'", "5|7|null"]),
        (vec![("v = v + 1", 1), ("v = v + 2", 2), ("v = v + -30", 1), ("v = v + 2", 2)], ["5|71|'a'", "5|11|null"]),
        (
            vec![("s = s + -1, t = t + 'z'", 1), ("s = s + -1, t = t + 'x'", 2), ("t = t + 'b'", 1)],
            ["3|100|'azb'", "3|7|null"],
        ),
        (vec![("v = v + -10, v = v + -10, v = v + 1", 1)], ["5|81|'a'", "5|7|null"]),
        (vec![("v = v + 10, v = v + -20", 1), ("t = 'b'", 1), ("v = v + -1", 1)], ["5|89|'b'", "5|7|null"]),
        // Against a plain write of the cell, the sum follows the rules for equal timestamps.
        (vec![("v = v + 1", 1), ("v = null", 1), ("v = v + 1", 2), ("v = 3", 2)], ["5|null|'a'", "5|8|null"]),
    ] {
        db.run("INSERT INTO a (k, c, s, v, t) VALUES (1, 1, 5, 100, 'a')");
        db.run("INSERT INTO a (k, c, v) VALUES (1, 2, 7)");
        let conditional = statements.iter().map(|(assignments, c)| format!("{} IF EXISTS;", update(assignments, *c)));
        let text: String = conditional.collect();
        let cql = if statements.len() == 1 { text } else { format!("BEGIN BATCH {text} APPLY BATCH") };
        assert_eq!(db.attempt(&cql, &[]).unwrap(), "true", "{cql}");
        assert_eq!(db.rows("SELECT s, v, t FROM a WHERE k = 1"), expected, "{cql}");
    }
}

#[test]
fn a_batch_is_refused_if_its_conditions_need_too_much_data() {
    let mut db = Db::new(&["CREATE TABLE large (k int, c int, n int, b blob, PRIMARY KEY (k, c))"]);
    for c in 0..20 {
        let values = [int(c), BoundValue::Value(vec![7; 1 << 20].into())];
        db.write("INSERT INTO large (k, c, n, b) VALUES (0, ?, 1, ?)", &values).unwrap();
    }
    let mut update = |rows: i32| {
        let updates: Vec<String> =
            (0..rows).map(|c| format!("UPDATE large SET n = 1 WHERE k = 0 AND c = {c} IF n = 1")).collect();
        db.attempt(&batch(&updates.iter().map(String::as_str).collect::<Vec<_>>()), &[])
            .unwrap_or_else(|error| error.to_string())
    };
    assert_eq!(update(16), "true");
    assert!(update(17).starts_with("The conditions of this batch need rows of more than 16777216 bytes"));
}

#[test]
fn deleted_elements_are_not_kept_with_a_request_id() {
    let mut db = Db::new(&["CREATE TABLE m (k int PRIMARY KEY, s set<int>)"]);
    let deleted: Vec<String> = (1..1_000).map(|element| element.to_string()).collect();
    db.run("UPDATE m SET s = s + {0} WHERE k = 0");
    db.run(&format!("UPDATE m SET s = s - {{{}}} WHERE k = 0", deleted.join(", ")));
    let write = db.bind_conditional("INSERT INTO m (k) VALUES (0) IF NOT EXISTS", &[]).unwrap();
    let data = db.store.read(&write.read_command(START_S)).unwrap();
    let shown = write.shown_part(&data, START_S);
    assert!(data.encode().len() > 4_000 && shown.encode().len() < 100, "{shown:?}");
    assert_eq!(write.result(Some(&shown), START_S).unwrap().1, write.result(Some(&data), START_S).unwrap().1);
}

#[test]
fn many_additions_to_a_large_text_are_refused() {
    let mut db = Db::new(&["CREATE TABLE texts (k int PRIMARY KEY, t text)"]);
    db.write("INSERT INTO texts (k, t) VALUES (0, ?)", &[BoundValue::Value(vec![b'x'; 1 << 20].into())]).unwrap();
    let statement = |additions: usize| {
        format!("UPDATE texts SET {} WHERE k = 0 IF EXISTS", vec!["t = t + 'a'"; additions].join(", "))
    };
    let refusal = "The additions would compute values of more than 67108864 bytes: join the added texts";
    let of_batch = batch(&[&*statement(10); 7]);
    check(&mut db, &[(&statement(60), "true"), (&statement(70), refusal), (&of_batch, refusal)]);
}
