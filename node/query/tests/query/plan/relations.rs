//! BETWEEN, `!=`, NOT IN, NOT CONTAINS and LIKE, without indexes.

use starling_query::plan::{Operation, ReadProgress};

use super::support::{Db, int, list_of_ints};

/// One partition with the rows (1, 1) to (3, 3), of which `c` is stored in descending order.
fn grid() -> Db {
    let mut db = Db::new(&[
        "CREATE TABLE g (k int, c int, d int, v int, PRIMARY KEY (k, c, d)) WITH CLUSTERING ORDER BY (c DESC, d ASC)",
    ]);
    for (c, d) in (1..=3).flat_map(|c| (1..=3).map(move |d| (c, d))) {
        db.run(&format!("INSERT INTO g (k, c, d, v) VALUES (0, {c}, {d}, {c}{d})"));
    }
    db
}

fn things() -> Db {
    let mut db = Db::new(&[
        "CREATE TABLE t (k int, c int, n int, x text, s set<int>, m map<text, int>, f frozen<list<int>>, PRIMARY KEY (k, c))",
    ]);
    db.run("INSERT INTO t (k, c, n, x, s, m, f) VALUES (0, 1, 1, 'abc', {1, 2}, {'a': 1}, [1])");
    db.run("INSERT INTO t (k, c, n, x, s, m, f) VALUES (0, 2, 2, 'b_c%d', {2}, {'a': 2, 'b': 1}, [])");
    db.run("INSERT INTO t (k, c, n, x, m) VALUES (0, 3, 3, 'Abé', {'b': 3})");
    db.run("INSERT INTO t (k, c) VALUES (0, 4)");
    db
}

#[test]
fn clustering_relations_become_slices() {
    let db = grid();
    for (relations, expected) in [
        ("c BETWEEN 1 AND 2", "21 22 23 11 12 13"),
        ("c BETWEEN 2 AND 1", ""),
        ("c = 2 AND d BETWEEN 2 AND 2", "22"),
        ("(c, d) BETWEEN (1, 3) AND (2, 2)", "21 22 13"),
        ("c != 2", "31 32 33 11 12 13"),
        ("c != 2 AND c != 3 ORDER BY c ASC", "13 12 11"),
        ("c NOT IN (1, 2, 3)", ""),
        ("c NOT IN () AND c > 2", "31 32 33"),
        ("c >= 2 AND c NOT IN (3, 7)", "21 22 23"),
        ("c IN (1, 3) AND d != 2", "31 33 11 13"),
        ("c IN (1, 3) AND (c, d) NOT IN ((1, 1), (2, 2), (3, 3))", "31 32 12 13"),
        ("(c, d) IN ((1, 1), (1, 2), (2, 1)) AND d != 1", "12"),
        ("c = 1 AND d = 1 AND (c, d) != (1, 1)", ""),
        ("c < 3 AND (c, d) != (2, 2) LIMIT 3", "21 23 11"),
    ] {
        let cql = format!("SELECT v FROM g WHERE k = 0 AND {relations}");
        assert_eq!(db.rows(&cql).join(" "), expected, "{cql}");
    }
    let Ok(Operation::Read(read)) = db.bind("SELECT v FROM g WHERE k = 0 AND c != 2 LIMIT 4", &[]) else { panic!() };
    let command = ReadProgress::new(*read).next_command().unwrap();
    assert_eq!((command.slices.len(), command.row_limit), (2, 4));
}

#[test]
fn bounds_and_lists_can_be_bound() {
    let db = grid();
    let cql = "SELECT v FROM g WHERE k = 0 AND c NOT IN ? AND v BETWEEN ? AND ? ALLOW FILTERING";
    let rows = db.select_paged(cql, &[list_of_ints(&[2]), int(13), int(31)], None).unwrap();
    assert_eq!(rows.text(), ["31", "13"]);
}

#[test]
fn between_deletes_ranges_and_selects_tokens() {
    let mut db = grid();
    db.run("DELETE FROM g WHERE k = 0 AND c BETWEEN 3 AND 1");
    db.run("DELETE FROM g WHERE k = 0 AND c = 3 AND d BETWEEN 2 AND 3");
    db.run("DELETE FROM g WHERE k = 0 AND (c, d) BETWEEN (1, 2) AND (2, 2)");
    assert_eq!(db.rows("SELECT v FROM g WHERE token(k) BETWEEN token(0) AND token(0)"), ["31", "23", "11"]);
    assert!(db.rows("SELECT v FROM g WHERE token(k) BETWEEN 5 AND -5").is_empty());
}

#[test]
fn filters_never_match_null() {
    let mut db = things();
    for (relations, expected) in [
        ("n BETWEEN 2 AND 9", "2 3"),
        ("n != 2", "1 3"),
        ("n NOT IN (1, 3)", "2"),
        ("n NOT IN ()", "1 2 3"),
        ("n > 1 AND n != 3", "2"),
        ("k != 0", ""),
        ("s NOT CONTAINS 1", "2"),
        ("s CONTAINS 2 AND s NOT CONTAINS 3", "1 2"),
        ("f NOT CONTAINS 1", "2"),
        ("f != []", "1"),
        ("m NOT CONTAINS 1", "3"),
        ("m NOT CONTAINS KEY 'b'", "1"),
        ("m['a'] != 1", "2"),
        ("x LIKE 'ab%'", "1"),
        ("x LIKE '%é'", "3"),
        ("x LIKE '%b%' AND x LIKE '%c%'", "1 2"),
        ("x LIKE 'ab'", ""),
        ("x LIKE 'a_c'", ""),
        ("x LIKE 'b_c%d'", "2"),
    ] {
        let cql = format!("SELECT c FROM t WHERE {relations}");
        assert_eq!(db.rows(&format!("{cql} ALLOW FILTERING")).join(" "), expected, "{cql}");
        assert!(db.error(&cql).contains("use ALLOW FILTERING"), "{cql}");
    }
}

#[test]
fn an_exclusion_after_a_gap_needs_filtering() {
    let mut db = grid();
    for (relations, expected) in [("d != 1 AND d != 2", "33 23 13"), ("c > 2 AND d NOT IN (2)", "31 33")] {
        let cql = format!("SELECT v FROM g WHERE k = 0 AND {relations}");
        assert!(db.error(&cql).contains("use ALLOW FILTERING"), "{cql}");
        assert_eq!(db.rows(&format!("{cql} ALLOW FILTERING")).join(" "), expected, "{cql}");
    }
}

#[test]
fn misuse_is_refused() {
    let mut db = things();
    for (relations, message) in [
        ("n BETWEEN 1 AND 2 AND n > 0", "More than one restriction was found for the start bound on n"),
        ("n BETWEEN 1 AND null", "Unsupported null value for column n"),
        ("n != null", "Unsupported null value for column n"),
        ("n NOT IN ?", "Invalid null value for column n"),
        ("s != {1}", "cannot be restricted by a '!=' relation"),
        ("s NOT IN ({1})", "cannot be restricted by a 'NOT IN' relation"),
        ("n NOT CONTAINS 1", "non-collection column n"),
        ("s NOT CONTAINS KEY 1", "non-map column s"),
        ("token(k) != 1", "cannot be used with the token function"),
        ("n LIKE 1", "LIKE is only supported on text columns"),
        ("x LIKE '%'", "LIKE value can't be empty."),
        ("x LIKE '%%'", "LIKE value can't be empty."),
    ] {
        let error = db.error(&format!("SELECT c FROM t WHERE {relations} ALLOW FILTERING"));
        assert!(error.contains(message), "{relations}: {error}");
    }
    for (cql, message) in [
        ("DELETE FROM t WHERE k = 0 AND c != 1", "cannot be used in DELETE statements"),
        ("UPDATE t SET n = 1 WHERE k = 0 AND c = 1 AND c NOT IN (1)", "cannot be used in UPDATE statements"),
        ("UPDATE t SET n = 1 WHERE k = 0 AND c BETWEEN 1 AND 2", "Slice restrictions are not supported"),
    ] {
        let error = db.error(cql);
        assert!(error.contains(message), "{cql}: {error}");
    }
}
