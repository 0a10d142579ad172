//! Reads by index give the answer of ALLOW FILTERING on a twin table without indexes.

use bytes::Bytes;
use proptest::prelude::*;
use starling_planted::{Limit, shrink_limits};
use starling_query::plan::{Operation, ReadOperation, ReadProgress};
use starling_storage::index::{Narrowing, nomination};
use starling_storage::model::{Partition, Position, ReadCommand, ReadResult, ReadTarget};

use super::replicas::{BOTH, Replicas, Style};

const COLUMNS: &str = "(p int, q int, c int, d int, s int static, a int, b int, x text, m map<int, int>, plain int, \
                       PRIMARY KEY ((p, q), c, d)) WITH CLUSTERING ORDER BY (c ASC, d DESC)";
const INDEXES: [&str; 9] =
    ["(q)", "(d)", "(s)", "(a)", "(b) USING 'sai'", "(x)", "(keys(m))", "(values(m))", "(entries(m))"];

fn write() -> impl Strategy<Value = (u8, String)> {
    (1..=BOTH, 0..16, (0..3, 0..2, 0..3, 0..2), (0..3_usize, 0..3)).prop_map(
        |(replicas, kind, (p, q, c, d), (v, w))| {
            let (partition, x) = (format!("p = {p} AND q = {q}"), ["ab", "abc", "bc"][v]);
            let row = format!("{partition} AND c = {c} AND d = {d}");
            let cql = match kind {
                0..=3 => format!("INSERT INTO $ (p, q, c, d, a, b, x) VALUES ({p}, {q}, {c}, {d}, {v}, {w}, '{x}')"),
                4 => format!("UPDATE $ SET a = {v} WHERE {row}"),
                5 => format!("UPDATE $ USING TTL 5 SET a = {v}, plain = {w} WHERE {row}"),
                6 => format!("UPDATE $ SET b = {v}, plain = {w} WHERE {row}"),
                7 | 8 => format!("UPDATE $ SET m[{v}] = {w} WHERE {row}"),
                9 | 10 => format!("UPDATE $ SET s = {v} WHERE {partition}"),
                11 => format!("DELETE a, m FROM $ WHERE {row}"),
                12 => format!("DELETE FROM $ WHERE {row}"),
                13 => format!("DELETE FROM $ WHERE {partition} AND c >= {c}"),
                14 => format!("DELETE s FROM $ WHERE {partition}"),
                _ => format!("DELETE FROM $ WHERE {partition}"),
            };
            (replicas, cql)
        },
    )
}

/// A SELECT with an indexed predicate, and `$` for the table.
fn query() -> impl Strategy<Value = String> {
    (0..14_usize, 0..17_usize, 0..8_u8, 0..3_i32, 1..4_u32).prop_map(|(first, second, shape, v, limit)| {
        let indexed = [
            "s = #",
            "q = 1",
            "s > #",
            "a = #",
            "a IN (#, 2)",
            "a > #",
            "a BETWEEN 0 AND #",
            "d = 1",
            "d < #",
            "x LIKE 'ab%'",
            "x LIKE '%c'",
            "m CONTAINS #",
            "m CONTAINS KEY #",
            "m[#] = 1",
        ];
        let others = [
            "",
            "",
            "",
            " AND b = 1 AND m CONTAINS KEY 1",
            " AND b IN (0, 2) AND x LIKE '%b%'",
            " AND b = 1",
            " AND b <= #",
            " AND plain != #",
            " AND c > 0",
            " AND token(p, q) > 0",
            " AND p = 1",
            " AND p = # AND q = 0",
            " AND p IN (0, 1, 2) AND q IN (0, 1)",
            " AND p IN (0, 1, 2) AND q IN (0, 1) AND c <= #",
            " AND p IN (0, 1, 2) AND q IN (0, 1) AND c != 1 AND b > 0",
            " AND q = 1 AND b = #",
            " AND q > 0 AND b >= #",
        ];
        // The columns `q` and `x` cannot be restricted twice.
        let second = if indexed[first] == "q = 1" { second % 11 } else { second };
        let second = if indexed[first].starts_with('x') && others[second].contains('x') { 0 } else { second };
        let relations = format!("{}{}", indexed[first], others[second]).replace('#', &v.to_string());
        match shape {
            0 => format!("SELECT * FROM $ WHERE {relations} LIMIT {limit}"),
            1 => format!("SELECT * FROM $ WHERE {relations} PER PARTITION LIMIT {limit}"),
            2 => format!("SELECT count(*), max(a) FROM $ WHERE {relations}"),
            3 => format!("SELECT p, q, c, count(*) FROM $ WHERE {relations} GROUP BY p, q, c"),
            4 => format!(
                "SELECT p, q, c, sum(b) FROM $ WHERE {relations} GROUP BY p, q, c PER PARTITION LIMIT 1 LIMIT {limit}"
            ),
            5 if first < 3 => format!("SELECT DISTINCT p, q, s FROM $ WHERE {}", indexed[first].replace('#', "1")),
            _ => format!("SELECT * FROM $ WHERE {relations}"),
        }
    })
}

pub fn style() -> impl Strategy<Value = Style> {
    const PLANNERS: &[&[usize]] = &[&[], &[0, 1], &[0, 2], &[2, 0], &[3]];
    let planners = prop::sample::select(PLANNERS);
    (prop::option::of(1..6_u32), any::<bool>(), any::<bool>(), planners).prop_map(
        |(page_size, has_tiny_answers, is_moving, planners)| Style { page_size, has_tiny_answers, is_moving, planners },
    )
}

/// Limits with which a few rows make the replicas probe, pause and split their lists.
pub fn small_limits() -> impl Strategy<Value = Vec<(Limit, u16)>> {
    let all = [
        (Limit::ProbedHits, 1),
        (Limit::ProbedHits, 2),
        (Limit::SearchStep, 5),
        (Limit::SelectiveHits, 3),
        (Limit::ListVectors, 4),
    ];
    prop::sample::subsequence(all.to_vec(), 0..=all.len())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn stale_and_split_replicas_give_the_answer_of_a_scan(
        writes in prop::collection::vec(write(), 10..60),
        queries in prop::collection::vec((query(), style()), 12),
        waited_s in 0..10_i64,
        limits in small_limits(),
    ) {
        shrink_limits(&limits);
        let mut replicas = Replicas::new(COLUMNS, &INDEXES);
        writes.iter().for_each(|(reached, cql)| replicas.write(*reached, cql));
        replicas.merged.now_s += waited_s;
        for (query, style) in queries {
            let query = format!("{query} ALLOW FILTERING");
            let expected = replicas.select(&query.replace('$', "u"), Style::default()).unwrap();
            let found = replicas.select(&query.replace('$', "t"), style).unwrap();
            prop_assert_eq!(found, expected, "{} with {:?}", query, style);
            // Unless a replica advises a scan, only the first rows of a named partition are read without an index.
            let scans = replicas.commands.borrow().iter().any(|command| command.is_scan() && command.narrowing.is_none());
            prop_assert!(!scans || !style.planners.is_empty(), "{}", query);
        }
    }
}

#[test]
fn only_predicates_without_an_index_need_filtering() {
    let replicas = Replicas::new(COLUMNS, &INDEXES);
    let select = |relations: &str| replicas.select(&format!("SELECT * FROM t WHERE {relations}"), Style::default());
    for relations in [
        "a = 1 AND b > 1 AND s IN (1, 2) AND q = 1 AND d BETWEEN 1 AND 2",
        "m CONTAINS 1 AND m CONTAINS KEY 1 AND m[1] = 1 AND x LIKE '%a%'",
        "a = 1 AND token(p, q) > 0",
        "p = 1 AND q = 1 AND d = 1",
        "p IN (1, 2) AND q = 1 AND c > 1 AND a = 1",
    ] {
        assert_eq!(select(relations), Ok(Vec::new()), "{relations}");
    }
    for relations in ["a = 1 AND plain = 1", "a = 1 AND c = 1", "a = 1 AND p = 1", "a != 1", "m NOT CONTAINS 1"] {
        assert!(select(relations).unwrap_err().to_string().contains("use ALLOW FILTERING"), "{relations}");
    }
}

#[test]
fn a_selective_read_takes_two_commands_and_an_empty_read_one() {
    let mut replicas = Replicas::new("(k int PRIMARY KEY, a int, b int)", &["(a)", "(b)"]);
    for k in 0..100 {
        replicas.write(BOTH, &format!("INSERT INTO $ (k, a, b) VALUES ({k}, {}, 1)", k / 10));
    }
    for (relations, rows, commands) in
        [("a = 3", 10, 2), ("b > 0 AND a = 3 LIMIT 10", 10, 2), ("b > 0 AND a = 77", 0, 1)]
    {
        let found = replicas.select(&format!("SELECT k FROM t WHERE {relations}"), Style::default()).unwrap();
        assert_eq!((found.len(), replicas.commands.borrow().len()), (rows, commands), "{relations}");
    }
}

#[test]
fn candidates_are_read_in_parts_when_their_range_is_split_after_the_lookup() {
    let mut replicas = Replicas::new("(k int PRIMARY KEY, a int)", &["(a)"]);
    for k in 0..100 {
        replicas.write(1 << (k % 2), &format!("INSERT INTO $ (k, a) VALUES ({k}, {})", k % 5 / 3));
    }
    let expected = replicas.select("SELECT k FROM u WHERE a = 1 ALLOW FILTERING", Style::default()).unwrap();
    assert_eq!(expected.len(), 40);
    let is_split = |command: &ReadCommand| match (command.narrowing.as_deref(), &command.target) {
        (Some(Narrowing::Listed(rows)), ReadTarget::TokenRange { end, .. }) => rows.last().unwrap().token > *end,
        _ => false,
    };
    for page_size in [None, Some(25)] {
        let style = Style { page_size, is_moving: true, ..Style::default() };
        assert_eq!(replicas.select("SELECT k FROM t WHERE a = 1", style).unwrap(), expected, "{style:?}");
        assert!(replicas.commands.borrow().iter().any(is_split), "{style:?}");
    }
}

/// Partition 0 has 1,000 rows and partition 1 has 100. Only one replica has each row, and `a` is `c % 300`.
fn wide_partition() -> Replicas {
    let mut replicas = Replicas::new("(k int, c int, s int static, a int, PRIMARY KEY (k, c))", &["(a)", "(s)"]);
    for (k, c) in (0..1_000).map(|c| (0, c)).chain((0..100).map(|c| (1, c))) {
        replicas.write(1 << (c / 300 % 2), &format!("INSERT INTO $ (k, c, s, a) VALUES ({k}, {c}, 1, {})", c % 300));
    }
    replicas
}

#[test]
fn an_index_finds_the_rows_of_a_wide_partition() {
    let mut replicas = wide_partition();
    // The first replica still nominates this row.
    replicas.write(0b10, "UPDATE $ SET a = 8 WHERE k = 0 AND c = 607");
    for (rest, expected, lookups) in [
        ("k = 0 AND a = 7", "7 307 907", 1),
        ("k = 0 AND s = 1 AND a = 7", "7 307 907", 1),
        ("k IN (0, 1) AND a = 7", "7 307 907 7", 1),
        ("k IN (0, 1) AND a = 7 PER PARTITION LIMIT 2", "7 307 7", 1),
        ("k IN (0, 1) AND a = 7 ORDER BY c LIMIT 3", "7 7 307", 1),
        ("k = 0 AND c > 10 AND c < 900 AND a = 7", "307", 1),
        ("k = 0 AND a = 777", "", 1),
        ("k = 0 AND a = 7 LIMIT 1", "7", 0),
        ("k = 0 AND c < 100 AND a = 7", "7", 0),
        ("k = 1 AND a = 7", "7", 0),
        ("k = 0 AND s = 2", "", 0),
        ("k = 0 AND a = 7 ORDER BY c DESC", "907 307 7", 0),
    ] {
        assert_eq!(replicas.rows(&format!("SELECT c FROM t WHERE {rest}")), expected, "{rest}");
        let commands = replicas.commands.borrow();
        assert_eq!(commands.iter().filter(|command| command.asks_for_candidates()).count(), lookups, "{rest}");
        let reads_whole = |command: &ReadCommand| command.narrowing.is_none() && command.row_limit >= 1_000;
        assert!(lookups == 0 || !commands.iter().any(reads_whole), "{rest}");
    }
}

fn bind_read(replicas: &Replicas, cql: &str) -> ReadOperation {
    let Ok(Operation::Read(read)) = replicas.merged.bind(cql, &[]) else { panic!("not a read: {cql}") };
    *read
}

/// Runs a read up to its first lookup; `None` if it needs no lookup.
fn until_lookup(replicas: &Replicas, read: ReadOperation) -> Option<(ReadProgress, ReadCommand)> {
    let mut progress = ReadProgress::new(read);
    loop {
        let command = progress.next_command()?;
        if command.asks_for_candidates() {
            return Some((progress, command));
        }
        progress.feed(replicas.merged.store.read(&command).unwrap(), None).unwrap();
    }
}

#[test]
fn a_lookup_in_a_partition_ends_at_another_key_and_after_the_last_slice() {
    let replicas = wide_partition();
    let read = bind_read(&replicas, "SELECT c FROM t WHERE k = 0 AND c < 500 AND a = 7");
    let (_, lookup) = until_lookup(&replicas, read.clone()).unwrap();
    let (resume, end) = (lookup.resume.unwrap(), lookup.slices[0].end.clone());
    // The nomination of a key that has the same token.
    let mut other = Partition::empty(resume.token, Bytes::from_static(b"other"));
    other.rows.push((resume.clustering.clone().unwrap(), nomination(0)));
    let in_other = Position { key: other.key.clone(), ..resume.clone() };
    let after_slice = Position { clustering: Some(end), ..resume.clone() };
    for (partitions, position) in [(vec![other], in_other), (Vec::new(), after_slice)] {
        let (mut progress, _) = until_lookup(&replicas, read.clone()).unwrap();
        let answer = ReadResult { partitions, truncated_at: Some(position), ..ReadResult::default() };
        progress.feed(answer, Some(resume.token)).unwrap();
        assert!(progress.next_command().is_none());
    }
}

#[test]
fn a_serial_read_uses_an_index_only_in_a_scan() {
    let replicas = wide_partition();
    for (relations, has_lookup) in [("k = 0 AND a = 7", false), ("a = 7", true)] {
        let mut read = bind_read(&replicas, &format!("SELECT c FROM t WHERE {relations}"));
        read.read_partitions_whole();
        assert_eq!(until_lookup(&replicas, read).is_some(), has_lookup, "{relations}");
    }
}

#[test]
fn after_its_index_is_dropped_a_paged_query_continues_only_with_allow_filtering() {
    let mut replicas = wide_partition();
    let query = "SELECT c FROM t WHERE a = 250";
    let filtering = format!("{query} ALLOW FILTERING");
    let first = replicas.next_page(&filtering, Style { page_size: Some(1), ..Style::default() }, None).unwrap();
    assert!(replicas.commands.borrow()[0].asks_for_candidates());
    replicas.merged.ddl("DROP INDEX t_a_idx");
    let rest = |cql: &str| {
        replicas.next_page(cql, Style { page_size: Some(9), ..Style::default() }, first.paging_state.clone())
    };
    let numbers = [550_i32, 850].map(|c| Some(Bytes::copy_from_slice(&c.to_be_bytes())));
    assert_eq!(rest(&filtering).unwrap().cells, numbers);
    assert!(rest(query).unwrap_err().to_string().contains("use ALLOW FILTERING"));
}

#[test]
fn filters_compare_analysed_text_whichever_index_is_asked() {
    let sasi = "USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'analyzed': 'true', 'delimiter': ',', \
                'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer.DelimiterAnalyzer'}";
    let folded = |column: &str| format!("({column}) USING 'sai' WITH OPTIONS = {{'case_sensitive': 'false'}}");
    let mut replicas = Replicas::new(
        "(k int, c text, a int, x text, tags set<text>, words text, PRIMARY KEY (k, c))",
        &["(a)", &folded("x"), &folded("tags"), &format!("(words) {sasi}")],
    );
    replicas.write(BOTH, "INSERT INTO $ (k, c, a, x, tags, words) VALUES (0, 'One', 1, 'Ada', {'Red'}, 'up,down')");
    replicas.write(BOTH, "INSERT INTO $ (k, c, a, x, tags, words) VALUES (0, 'two', 2, 'bob', {'blue'}, 'upper')");
    for (relations, expected) in [
        ("x = 'ADA'", "1"),
        ("a = 1 AND x = 'ADA'", "1"),
        ("k = 0 AND x IN ('ADA', 'BOB')", "1 2"),
        ("x != 'ADA' ALLOW FILTERING", "2"),
        ("x > 'B' ALLOW FILTERING", "2"),
        ("x LIKE 'aD%'", "1"),
        ("tags CONTAINS 'RED'", "1"),
        ("words LIKE 'up'", "1"),
        ("words LIKE 'up%'", "1 2"),
        // As in Cassandra 5.0.9, a row needs all tokens of the pattern.
        ("words LIKE 'down,up'", "1"),
        ("words LIKE 'up,do%'", "1"),
        ("words LIKE 'up,upper'", ""),
        ("a = 1 AND words LIKE 'down'", "1"),
    ] {
        assert_eq!(replicas.rows(&format!("SELECT a FROM t WHERE {relations}")), expected, "{relations}");
    }
}
