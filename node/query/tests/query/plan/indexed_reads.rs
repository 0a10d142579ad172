//! Reads by index give the answer of ALLOW FILTERING on a twin table without indexes.

use proptest::prelude::*;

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
    (0..14_usize, 0..10_usize, 0..8_u8, 0..3_i32, 1..4_u32).prop_map(|(first, second, shape, v, limit)| {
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
            "",
            " AND b = 1",
            " AND b <= #",
            " AND plain != #",
            " AND c > 0",
            " AND token(p, q) > 0",
            " AND p = 1",
        ];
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
    (prop::option::of(1..4_u32), any::<bool>(), any::<bool>())
        .prop_map(|(page_size, has_tiny_answers, is_moving)| Style { page_size, has_tiny_answers, is_moving })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn stale_and_split_replicas_give_the_answer_of_a_scan(
        writes in prop::collection::vec(write(), 10..60),
        queries in prop::collection::vec((query(), style()), 12),
        waited_s in 0..10_i64,
    ) {
        let mut replicas = Replicas::new(COLUMNS, &INDEXES);
        writes.iter().for_each(|(reached, cql)| replicas.write(*reached, cql));
        replicas.merged.now_s += waited_s;
        for (query, style) in queries {
            let query = format!("{query} ALLOW FILTERING");
            let expected = replicas.select(&query.replace('$', "u"), Style::default()).unwrap();
            let found = replicas.select(&query.replace('$', "t"), style).unwrap();
            prop_assert_eq!(found, expected, "{} with {:?}", query, style);
            // A query that names its partition reads it without an index.
            let scans = replicas.commands.borrow().iter().any(|command| command.is_scan() && command.narrowing.is_none());
            prop_assert!(!scans, "{}", query);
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
        ("a = 1 AND words LIKE 'down'", "1"),
    ] {
        assert_eq!(replicas.rows(&format!("SELECT a FROM t WHERE {relations}")), expected, "{relations}");
    }
}
