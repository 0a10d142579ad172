//! The replicas choose the cheapest way to the rows, whatever the order of the predicates.

use starling_storage::index::{LookupPath, Narrowing};

use super::replicas::{BOTH, Replicas, Style};

const ALONE: Style = Style { page_size: None, has_tiny_answers: false, is_moving: false, planners: &[3] };
const QUORUM: Style = Style { planners: &[0, 2], ..ALONE };

/// Row `k` has `email = k`, `age = k % 500`, `fifth = k % 25` and `seventh = k % 49`. All rows have `status = 1`.
fn users() -> Replicas {
    let columns = "(k int PRIMARY KEY, status int, email int, age int, fifth int, seventh int)";
    let mut replicas = Replicas::new(columns, &["(status)", "(email)", "(age)", "(fifth)", "(seventh)"]);
    for k in 0..2_500 {
        let values = format!("{k}, 1, {k}, {}, {}, {}", k % 500, k % 25, k % 49);
        replicas.write(BOTH, &format!("INSERT INTO $ (k, status, email, age, fifth, seventh) VALUES ({values})"));
    }
    replicas
}

/// Runs a query, and compares its rows with those of the table without indexes. Returns the number of candidates that were read.
fn check(replicas: &Replicas, rest: &str, style: Style) -> usize {
    let expected = replicas.select(&format!("SELECT * FROM u WHERE {rest} ALLOW FILTERING"), Style::default()).unwrap();
    assert_eq!(
        replicas.select(&format!("SELECT * FROM t WHERE {rest} ALLOW FILTERING"), style).unwrap(),
        expected,
        "{rest}"
    );
    let commands = replicas.commands.borrow();
    let listed = commands.iter().filter_map(|command| match command.narrowing.as_deref()? {
        Narrowing::Listed(partitions) => Some(partitions.iter().map(|rows| rows.slices.len().max(1)).sum::<usize>()),
        _ => None,
    });
    listed.sum()
}

/// The name of the index that has answered the last query's first lookup.
fn driver(replicas: &Replicas) -> String {
    let LookupPath::Entries(number) = replicas.paths.borrow()[0] else { panic!("{:?}", replicas.paths) };
    let commands = replicas.commands.borrow();
    let id = commands.iter().find_map(|command| command.search()).unwrap().predicates[usize::from(number)].index;
    let indexes = &replicas.merged.schema.keyspaces["ks"].tables["t"].indexes;
    indexes.iter().find(|index| index.id == id).unwrap().name.clone()
}

#[test]
fn the_most_selective_index_drives_and_only_matching_rows_are_read() {
    let replicas = users();
    for (relations, index, rows) in [
        (["status = 1", "email = 7"], "t_email_idx", 1),
        (["status = 1", "age > 497"], "t_age_idx", 10),
        (["status = 1", "email < 125"], "t_email_idx", 125),
        (["age >= 0", "seventh = 3"], "t_seventh_idx", 51),
        (["fifth = 3", "age IN (3, 28)"], "t_age_idx", 10),
    ] {
        for (style, [a, b]) in [(ALONE, relations), (QUORUM, relations), (QUORUM, [relations[1], relations[0]])] {
            assert_eq!(check(&replicas, &format!("{a} AND {b}"), style), rows, "{a} AND {b}");
            assert_eq!(driver(&replicas), index, "{a} AND {b}");
        }
    }
    // Neither predicate is selective by itself.
    assert_eq!(check(&replicas, "fifth = 3 AND seventh = 3", QUORUM), 3);
}

#[test]
fn dense_matches_are_scanned_and_a_page_costs_what_it_returns() {
    let replicas = users();
    for relations in ["status = 1", "age >= 10"] {
        assert_eq!(check(&replicas, relations, Style { page_size: Some(100), ..QUORUM }), 0, "{relations}");
        assert!(replicas.paths.borrow()[..20].iter().all(|path| matches!(path, LookupPath::LeftToScan { .. })));
        assert!(replicas.commands.borrow().iter().all(|command| command.row_limit <= 300), "{relations}");
        assert_eq!(check(&replicas, &format!("{relations} LIMIT 10"), QUORUM), 10, "{relations}");
    }
    assert_eq!(check(&replicas, "seventh = 3", Style { page_size: Some(7), ..QUORUM }), 51);
}

#[test]
fn a_row_that_matches_only_after_the_merge_is_found() {
    let mut replicas = users();
    replicas.write(0b01, "UPDATE $ SET email = 9000 WHERE k = 1");
    replicas.write(0b10, "UPDATE $ SET status = 2 WHERE k = 1");
    for planners in [&[0, 2], &[0, 1]] {
        for relations in ["status = 2 AND email = 9000", "email > 8000 AND status = 2"] {
            assert_eq!(check(&replicas, relations, Style { planners, ..QUORUM }), 1, "{relations}");
        }
    }
}

#[test]
fn a_reversed_read_of_a_wide_partition_walks_the_index_backwards() {
    let mut replicas = Replicas::new("(k int, c int, a int, PRIMARY KEY (k, c))", &["(a)"]);
    for (k, c) in (0..3_000).map(|c| (0, c)).chain((0..50).map(|c| (1, c))) {
        replicas.write(1 << (c / 700 % 2), &format!("INSERT INTO $ (k, c, a) VALUES ({k}, {c}, {})", c % 300));
    }
    for (rest, candidates) in [
        ("k = 0 AND a = 7 ORDER BY c DESC LIMIT 3", 3..=6),
        ("k = 0 AND a IN (7, 9) AND c < 2000 AND c > 400 ORDER BY c DESC", 8..=8),
        ("k = 0 AND a < 3 AND c < 2700 ORDER BY c DESC", 27..=27),
        ("k = 0 AND a = 777 ORDER BY c DESC", 0..=0),
    ] {
        assert!(candidates.contains(&check(&replicas, rest, QUORUM)), "{rest}");
        assert!(
            replicas.commands.borrow().iter().all(|command| command.narrowing.is_some() || command.row_limit <= 200)
        );
        for (page_size, has_tiny_answers) in [(2, false), (5, true)] {
            check(&replicas, rest, Style { page_size: Some(page_size), has_tiny_answers, ..QUORUM });
        }
    }
}

#[test]
fn a_predicate_on_partitions_drives_only_if_they_have_few_rows() {
    let mut replicas =
        Replicas::new("(k int, c int, s int static, a int, b int, PRIMARY KEY (k, c))", &["(s)", "(a)", "(b)"]);
    for (k, c) in (0..1_500).map(|c| (0, c)).chain((1..300).flat_map(|k| [(k, 0), (k, 1)])) {
        replicas.write(BOTH, &format!("INSERT INTO $ (k, c, s, a, b) VALUES ({k}, {c}, {k}, 1, {c})"));
    }
    for (relations, index) in [("a = 1 AND s = 7", "t_s_idx"), ("s = 0 AND b = 700", "t_b_idx")] {
        check(&replicas, relations, QUORUM);
        assert_eq!(driver(&replicas), index, "{relations}");
    }
}

#[test]
fn many_small_matching_partitions_cause_no_scan_of_wide_ones() {
    let mut replicas = Replicas::new("(k int, c int, s int static, PRIMARY KEY (k, c))", &["(s)"]);
    for (k, c) in (0..200).map(|k| (k, 0)).chain((200..260).flat_map(|k| (0..120).map(move |c| (k, c)))) {
        replicas.write(BOTH, &format!("INSERT INTO $ (k, c, s) VALUES ({k}, {c}, {})", k / 200));
    }
    assert_eq!(check(&replicas, "s = 0", QUORUM), 200);
}
