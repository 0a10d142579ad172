//! `:` returns the rows that have the words, and `ORDER BY ... BM25 OF` returns exactly the best of them.

use proptest::prelude::*;
use starling_planted::shrink_limits;
use starling_storage::index::{Narrowing, SearchGoal};
use starling_storage::model::ReadCommand;

use super::indexed_reads::{small_limits, style};
use super::replicas::{BOTH, Replicas, Style};

const WORDS: [&str; 4] = ["tea", "pot", "cup", "milk"];
const TEXT_INDEX: &str = "USING 'sai' WITH OPTIONS = {'index_analyzer': 'english'}";
const PLANNED: Style = Style { page_size: None, has_tiny_answers: false, is_moving: false, planners: &[3] };

fn replicas() -> Replicas {
    let columns =
        "(k int, c int, body text, title text static, v vector<float, 2>, n int, plain int, PRIMARY KEY (k, c))";
    let indexes = [&format!("(body) {TEXT_INDEX}")[..], &format!("(title) {TEXT_INDEX}"), "(n)", "(v) USING 'sai'"];
    Replicas::new(columns, &indexes)
}

fn words(count: std::ops::Range<usize>) -> impl Strategy<Value = String> {
    prop::collection::vec(prop::sample::select(WORDS.to_vec()), count).prop_map(|words| words.join(" "))
}

fn write() -> impl Strategy<Value = (u8, String)> {
    (1..=BOTH, 0..12, 0..8, 0..5, words(0..5), 0..3).prop_map(|(replicas, kind, k, c, text, n)| {
        let cql = match kind {
            0..=6 => format!("UPDATE $ SET body = '{text}', plain = {n} WHERE k = {k} AND c = {c}"),
            7 | 8 => format!("UPDATE $ SET n = {n} WHERE k = {k} AND c = {c}"),
            9 => format!("UPDATE $ SET title = '{text}' WHERE k = {k}"),
            10 => format!("DELETE FROM $ WHERE k = {k} AND c = {c}"),
            _ => format!("DELETE FROM $ WHERE k = {k}"),
        };
        (replicas, cql)
    })
}

/// How often the first cell of a row has each word.
fn counts(row: &str, words: &str) -> Vec<usize> {
    let text = row.split('|').next().unwrap().trim_matches('\'');
    words.split(' ').map(|word| text.split(' ').filter(|own| *own == word).count()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn stale_replicas_give_the_matches_and_the_best_scores_of_a_scan(
        writes in prop::collection::vec(write(), 20..120),
        queries in prop::collection::vec((0..8_usize, 1..6_usize, words(1..4), 0..4, style()), 8),
        limits in small_limits(),
    ) {
        shrink_limits(&limits);
        let mut replicas = replicas();
        for (number, (reached, cql)) in writes.iter().enumerate() {
            replicas.write(*reached, cql);
            if number % 15 == 0 {
                replicas.settle();
            }
        }
        for (filter, limit, words, column, style) in queries {
            let column = if column == 0 { "title" } else { "body" };
            let filter = ["token(k) <= 9223372036854775807", "n = 1", "plain = 1", "k IN (1, 2)", "token(k) > 0", "k IN (0, 1, 3) AND n = 0", "k = 2 AND c > 0", "c < 2"][filter];
            let all = replicas.select(&format!("SELECT {column}, k, c FROM u WHERE {filter} ALLOW FILTERING"), Style::default()).unwrap();
            let cql = format!("SELECT {column}, k, c FROM t WHERE {filter} AND {column} : '{words}' ALLOW FILTERING");
            let matching = Vec::from_iter(all.iter().filter(|row| !counts(row, &words).contains(&0)).cloned());
            prop_assert_eq!(replicas.select(&cql, style).unwrap(), matching, "{}", cql);

            // The statistics depend on the ranges that answer, so both rankings must ask the same ranges.
            let ranked = |limit: usize| {
                let cql = format!("SELECT {column}, k, c, score() FROM t WHERE {filter} ORDER BY {column} BM25 OF '{words}' LIMIT {limit} ALLOW FILTERING");
                let rows = replicas.select(&cql, style).unwrap();
                Vec::from_iter(rows.iter().map(|row| row.rsplit_once('|').unwrap()).map(|(row, score)| (row.to_owned(), score.parse::<f32>().unwrap())))
            };
            let (best, whole) = (ranked(limit), ranked(1_000));
            let mut rows = [Vec::from_iter(whole.iter().map(|(row, _)| row)), all.iter().filter(|row| counts(row, &words).iter().any(|count| *count > 0)).collect()];
            rows.iter_mut().for_each(|rows| rows.sort());
            prop_assert_eq!(&rows[0], &rows[1], "{} by {}", filter, words);
            prop_assert!(whole.is_sorted_by(|a, b| a.1 >= b.1) && best.iter().all(|row| whole.contains(row)));
            prop_assert!(best.iter().map(|row| row.1).eq(whole.iter().take(limit).map(|row| row.1)), "{:?} of {:?}", best, whole);
        }
    }
}

fn shelf() -> Replicas {
    let mut replicas = replicas();
    let rows = [
        ("Green teas, black teas", "[0, 1]"),
        ("A pot for the tea", "[1, 0]"),
        ("Cups", "[1, 0.1]"),
        ("theta_2", "null"),
    ];
    for (k, (body, vector)) in rows.iter().enumerate() {
        replicas.write(BOTH, &format!("INSERT INTO $ (k, c, body, v) VALUES ({k}, 0, '{body}', {vector})"));
    }
    replicas.settle();
    replicas
}

fn keys(replicas: &Replicas, rest: &str) -> String {
    let mut rows =
        replicas.select(&format!("SELECT k FROM t {rest}"), PLANNED).unwrap_or_else(|error| panic!("{rest}: {error}"));
    if !rest.contains("ORDER BY") {
        rows.sort();
    }
    rows.join(" ")
}

#[test]
fn words_are_matched_and_ranked() {
    let shelf = shelf();
    for (rest, expected) in [
        ("WHERE body : 'TEA'", "0 1"),
        ("WHERE body = 'tea pots'", "1"),
        ("WHERE body:'tea' AND body : 'green'", "0"),
        ("WHERE body : 'the'", ""),
        ("WHERE body : 'theta'", ""),
        ("WHERE body : 'theta_2'", "3"),
        ("WHERE body LIKE '%ups' ALLOW FILTERING", "2"),
        ("WHERE body IN ('Cups', 'tea') ALLOW FILTERING", "2"),
        ("WHERE body != 'tea' ALLOW FILTERING", "2 3"),
        ("ORDER BY body BM25 OF 'cup of tea' LIMIT 5", "2 0 1"),
        ("WHERE body : 'pot' ORDER BY body BM25 OF 'tea' LIMIT 5", "1"),
        ("WHERE body : 'tea' ORDER BY v ANN OF [1, 0] LIMIT 5", "1 0"),
    ] {
        assert_eq!(keys(&shelf, rest), expected, "{rest}");
    }
}

#[test]
fn a_hybrid_search_sums_the_reciprocal_ranks() {
    let shelf = shelf();
    let scores =
        |order: &str| shelf.select(&format!("SELECT k, score() FROM t ORDER BY {order} LIMIT 2"), PLANNED).unwrap();
    let score = |places: &[f64]| places.iter().map(|place| 1.0 / (60.0 + place)).sum::<f64>() as f32;
    // By words the order is 0, 1. By vectors it is 1, 2, 0.
    let expected = [format!("1|{}", score(&[2.0, 1.0])), format!("0|{}", score(&[1.0, 3.0]))];
    assert_eq!(scores("body BM25 OF 'tea', v ANN OF [1, 0]"), expected);
    assert_eq!(scores("v ANN OF [1, 0], body BM25 OF 'tea'"), expected);
    assert_eq!(
        scores("body BM25 OF 'the', v ANN OF [1, 0]"),
        [format!("1|{}", score(&[1.0])), format!("2|{}", score(&[2.0]))]
    );
    let similar =
        shelf.select("SELECT k, similarity_cosine(v, [1, 0]) FROM t ORDER BY v ANN OF [1, 0] LIMIT 2", PLANNED);
    assert_eq!(scores("v ANN OF [1, 0]"), similar.unwrap());
}

/// Each ranking has 17 MiB of rows that the other one lacks. The winners are in both rankings, but behind those rows.
#[test]
fn only_the_winners_of_a_hybrid_search_have_to_fit_into_a_page() {
    let pad = "x".repeat(1 << 20);
    let tables = [
        ("pad text, PRIMARY KEY (n)", &["", "WHERE n IN (0, 1, 34, 35, 36)"][..]),
        ("pad text static, k int, PRIMARY KEY (k, n)", &["", "WHERE k = 1", "WHERE k IN (0, 1, 2)"]),
    ];
    for (rest, filters) in tables {
        let columns = format!("(n int, body text, v vector<float, 2>, {rest})");
        let mut replicas = Replicas::new(&columns, &[&format!("(body) {TEXT_INDEX}"), "(v) USING 'sai'"]);
        for n in 0..37 {
            let (body, v) = match n {
                0..17 => ("'tea'".to_owned(), "null".to_owned()),
                17..34 => ("null".to_owned(), "[1, 0]".to_owned()),
                _ => (format!("'tea{}'", " cup".repeat(n)), format!("[1, {n}]")),
            };
            let is_static = rest.contains("static");
            let key = if is_static { format!("k = 1 AND n = {n}") } else { format!("n = {n}") };
            let set_pad = if is_static && n > 0 { String::new() } else { format!(", pad = '{pad}'") };
            replicas.write(0b01, &format!("UPDATE $ SET body = {body}, v = {v}{set_pad} WHERE {key}"));
        }
        let search = |selected: &str, filter: &str, limit: u32, style: Style| {
            let order = "ORDER BY body BM25 OF 'tea', v ANN OF [1, 0]";
            replicas.select(&format!("SELECT {selected} FROM t {filter} {order} LIMIT {limit}"), style)
        };
        assert_eq!(search("n", "", 3, PLANNED).unwrap(), ["34", "35", "36"]);
        for filter in filters {
            for style in [PLANNED, Style { has_tiny_answers: true, is_moving: true, planners: &[0, 2], ..PLANNED }] {
                let small = search("n, score()", filter, 4, style).unwrap();
                let large = search("n, score(), pad", filter, 4, style).unwrap();
                let without_pad = Vec::from_iter(large.iter().map(|row| row.strip_suffix(&format!("|'{pad}'"))));
                assert_eq!(without_pad, Vec::from_iter(small.iter().map(|row| Some(row.as_str()))), "{filter}");
            }
        }
        let error = search("pad", "", 17, PLANNED).map(|rows| rows.len()).unwrap_err();
        assert!(error.to_string().contains("lower the LIMIT"), "{error}");
    }
}

/// The best rows are deleted on one replica only, so the other replica keeps nominating them.
#[test]
fn after_many_stale_candidates_only_the_rows_with_a_word_are_read() {
    let mut replicas = replicas();
    for k in 0..400 {
        let body = if k < 110 {
            "tea"
        } else if k == 110 {
            "tea pot"
        } else {
            "cup"
        };
        replicas.write(0b01, &format!("UPDATE $ SET body = '{body}' WHERE k = {k} AND c = 0"));
    }
    (0..110).for_each(|k| replicas.write(0b10, &format!("DELETE FROM $ WHERE k = {k}")));
    let found =
        replicas.select("SELECT k FROM t ORDER BY body BM25 OF 'tea' LIMIT 1", Style { planners: &[0, 2], ..PLANNED });
    assert_eq!(found.unwrap(), ["110"]);
    assert!(replicas.commands.borrow().iter().all(|command| command.narrowing.is_some()));
}

#[test]
fn elements_and_sasi_patterns_are_analysed_too() {
    let sasi = "USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'analyzer_class': \
        'org.apache.cassandra.index.sasi.analyzer.StandardAnalyzer', 'tokenization_enable_stemming': 'true', \
        'tokenization_normalize_lowercase': 'true', 'tokenization_skip_stop_words': 'true'}";
    let mut replicas = Replicas::new(
        "(k int PRIMARY KEY, bio text, tags set<text>)",
        &[&format!("(bio) {sasi}"), &format!("(tags) {TEXT_INDEX}")],
    );
    replicas
        .write(BOTH, "INSERT INTO $ (k, bio, tags) VALUES (0, 'Works on distributed systems', {'green teas', 'pots'})");
    replicas.write(BOTH, "INSERT INTO $ (k, bio, tags) VALUES (1, 'Likes to argue', {'green pot'})");
    for (rest, expected) in [
        ("WHERE bio LIKE 'distributing'", "0"),
        ("WHERE bio LIKE 'they argued'", "1"),
        // As in Cassandra 5.0.9, a row needs all words.
        ("WHERE bio LIKE 'they argued at work'", ""),
        ("WHERE bio LIKE 'sys wor%'", "0"),
        ("WHERE bio LIKE '%ork rgu%'", ""),
        ("WHERE bio LIKE 'sys%'", "0"),
        ("WHERE bio = 'argue' ALLOW FILTERING", ""),
        ("WHERE tags CONTAINS 'Green'", "0 1"),
        ("WHERE tags CONTAINS 'green pots'", "1"),
    ] {
        assert_eq!(keys(&replicas, rest), expected, "{rest}");
    }
}

#[test]
fn wrong_searches_are_refused() {
    let shelf = shelf();
    let many = Vec::from_iter((0..10_000).map(|number| format!("w{number}"))).join(" ");
    for (cql, message) in [
        ("SELECT k FROM u WHERE body : 'tea' ALLOW FILTERING", "needs a text index"),
        ("SELECT k FROM u ORDER BY body BM25 OF 'tea' LIMIT 1", "needs a text index"),
        ("SELECT k FROM t WHERE n : 1", "only supported on text columns"),
        ("SELECT k FROM t ORDER BY body BM25 OF 'the ...' LIMIT 1", "has no words"),
        ("SELECT k FROM t ORDER BY body BM25 OF null LIMIT 1", "null"),
        ("SELECT k FROM t ORDER BY body BM25 OF 'tea'", "must have a limit"),
        ("SELECT k FROM t ORDER BY body BM25 OF 'tea' LIMIT 1001", "BM25 OF in an ORDER BY clause requires a LIMIT"),
        ("SELECT k FROM t ORDER BY body BM25 OF 'tea' DESC LIMIT 1", "Descending BM25"),
        ("SELECT k FROM t ORDER BY body BM25 OF 'a', title BM25 OF 'b' LIMIT 1", "more than one BM25"),
        ("SELECT k FROM t WHERE k = 1 ORDER BY body BM25 OF 'tea', c LIMIT 1", "any other ordering"),
        ("SELECT count(*) FROM t ORDER BY body BM25 OF 'tea' LIMIT 1", "aggregation"),
        ("SELECT score() FROM t", "needs an ORDER BY"),
        ("DELETE FROM t WHERE k = 1 AND body : 'tea'", "The operator : cannot be used in DELETE"),
        (&format!("SELECT k FROM t WHERE body : '{many}'"), "more than 1024 different words"),
        (&format!("SELECT k FROM t ORDER BY body BM25 OF '{many}' LIMIT 1"), "more than 1024 different words"),
    ] {
        let error = shelf.select(cql, PLANNED).unwrap_err().to_string();
        assert!(error.contains(message), "{cql:.80}: {error}");
    }
    assert!(shelf.merged.prepare("SELECT k FROM t WHERE body : :words AND title ::other").is_ok());
}

/// The partition has more rows than a page filters without the index, and than the first windows of a reversed walk.
#[test]
fn a_wide_partition_is_searched_in_both_orders() {
    let mut replicas = replicas();
    for c in 0..900 {
        let body = if c % 7 == 0 || c > 500 && c < 560 { "tea pot" } else { "tea" };
        replicas.write(BOTH, &format!("UPDATE $ SET body = '{body}' WHERE k = {} AND c = {c}", i32::from(c % 10 == 0)));
        if c % 250 == 0 {
            replicas.settle();
        }
    }
    for order in ["ASC", "DESC"] {
        let rows = |table: &str, relation: &str| {
            let cql = format!(
                "SELECT c FROM {table} WHERE k = 0 AND c < 880 AND {relation} ORDER BY c {order} ALLOW FILTERING"
            );
            replicas.select(&cql, Style { page_size: Some(70), ..PLANNED }).unwrap()
        };
        assert_eq!(rows("t", "body : 'pot tea'"), rows("u", "body = 'tea pot'"));
    }
}

fn titles(indexes: &[&str]) -> Replicas {
    let mut replicas = Replicas::new("(k int PRIMARY KEY, title text, tags set<text>)", indexes);
    for (k, title) in ["It", "Dune", "Children of Dune", "DUNE", "?", ""].iter().enumerate() {
        replicas.write(BOTH, &format!("INSERT INTO $ (k, title, tags) VALUES ({k}, '{title}', {{'{title}'}})"));
    }
    replicas.settle();
    replicas
}

#[test]
fn a_text_equals_itself() {
    let mut replicas = titles(&[&format!("(title) {TEXT_INDEX}"), &format!("(tags) {TEXT_INDEX}")]);
    let long = Vec::from_iter((0..2_000).map(|number| format!("w{number}"))).join(" ");
    replicas.write(BOTH, &format!("INSERT INTO $ (k, title, tags) VALUES (6, '{long}', {{'{long}'}})"));
    for (text, expected) in [("It", "0"), ("?", "4"), ("", "5"), ("The", ""), (&long, "6")] {
        for relation in ["title =", "tags CONTAINS"] {
            assert_eq!(keys(&replicas, &format!("WHERE {relation} '{text}'")), expected, "{relation} {text:.9}");
            assert!(replicas.commands.borrow().iter().all(|command| command.narrowing.is_some()), "a scan");
        }
    }
    assert_eq!(keys(&replicas, "WHERE title != 'It' ALLOW FILTERING"), "1 2 3 4 5 6");
    assert_eq!(keys(&replicas, "WHERE title : 'It'"), "");
    // An index of the previous release does not list the texts without words.
    replicas.merged.schema.use_first_analyzers();
    assert_eq!(keys(&replicas, "WHERE title = 'It'"), "0");
    assert!(replicas.commands.borrow().iter().all(|command| command.narrowing.is_none()));
}

#[test]
fn the_indexes_of_a_column_decide_what_equals_and_the_colon_mean() {
    let with = |options: &str| format!("(title) USING 'sai' WITH OPTIONS = {{{options}}}");
    let behaving =
        |options: &str, value: &str| with(&format!("{options}, 'equals_behaviour_when_analyzed': '{value}'"));
    let (english, ignoring_case) = ("'index_analyzer': 'english'", "'case_sensitive': 'false'");
    let (text, folded, exact) = (with(english), with(ignoring_case), "(title) USING 'sai'".to_owned());
    // No rows stand for a query that needs ALLOW FILTERING.
    for (indexes, equal, warns, matching) in [
        (vec![text.clone()], "1 2 3", true, "1 2 3"),
        (vec![text.clone(), exact.clone()], "1", false, "1 2 3"),
        (vec![text.clone(), "(title)".to_owned()], "1", false, "1 2 3"),
        (vec![text.clone(), folded.clone()], "1 3", false, "1 2 3"),
        (vec![behaving(english, "MATCH"), exact.clone()], "1 2 3", false, "1 2 3"),
        (vec![behaving(english, "unsupported")], "", false, "1 2 3"),
        (vec![folded], "1 3", false, "1 3"),
        (vec![behaving(ignoring_case, "unsupported")], "", false, "1 3"),
        (vec![behaving(ignoring_case, "unsupported"), exact], "1", false, "1 3"),
    ] {
        let replicas = titles(&Vec::from_iter(indexes.iter().map(String::as_str)));
        match replicas.merged.prepare("SELECT k FROM t WHERE title = 'Dune'") {
            Ok(prepared) => {
                let found = (keys(&replicas, "WHERE title = 'Dune'"), prepared.warnings().len());
                assert_eq!(found, (equal.to_owned(), usize::from(warns)), "{indexes:?}");
            }
            Err(error) => {
                assert!(equal.is_empty() && error.to_string().contains("ALLOW FILTERING"), "{indexes:?}: {error}");
                assert_eq!(keys(&replicas, "WHERE title = 'Dune' ALLOW FILTERING"), "1");
            }
        }
        assert_eq!(keys(&replicas, "WHERE title : 'dune'"), matching, "{indexes:?}");
        assert!(replicas.merged.prepare("SELECT k FROM t WHERE title : 'dune'").unwrap().warnings().is_empty());
    }
    let mut released = titles(&[&text, "(title)"]);
    released.merged.schema.use_first_analyzers();
    assert_eq!(keys(&released, "WHERE title = 'Dune'"), "1 2 3");
}

/// Two replicas answer, so they cannot apply the filter to their best rows. Reading all rows of the tenant is always possible, so no
/// search may cost much more.
#[test]
fn the_cost_of_a_filtered_ranking_has_no_cliff() {
    const TENANTS: [usize; 5] = [900, 1_200, 1_700, 2_200, 6_000];
    let columns = "(k int, c int, tenant int, body text, v vector<float, 2>, PRIMARY KEY (k, c))";
    let exact = "(v) USING 'sai' WITH OPTIONS = {'search': 'exact'}";
    let mut replicas = Replicas::new(columns, &[&format!("(body) {TEXT_INDEX}"), "(tenant)", exact]);
    let tenants = Vec::from_iter(TENANTS.iter().flat_map(|rows| std::iter::repeat_n(*rows, *rows)));
    for (k, chunk) in tenants.chunks(100).enumerate() {
        let insert = |(c, tenant): (usize, &usize)| {
            let mixed = (k * 100 + c) * 7_919 % 12_007;
            let body = format!("{}{}", "tea ".repeat(1 + mixed % 5), "x ".repeat(mixed % 23));
            format!("INSERT INTO $ (k, c, tenant, body, v) VALUES ({k}, {c}, {tenant}, '{body}', [1, {mixed}e-4]);")
        };
        replicas.write(
            BOTH,
            &format!("BEGIN BATCH {} APPLY BATCH", String::from_iter(chunk.iter().enumerate().map(insert))),
        );
    }
    replicas.settle();
    // The rows that the replicas rank, and the rows that the coordinator reads.
    let cost = |tenant: usize, order: &str| -> usize {
        let cql = format!("SELECT tenant FROM t WHERE tenant = {tenant} ORDER BY {order} LIMIT 100");
        assert_eq!(
            replicas.select(&cql, Style { planners: &[0, 2], ..PLANNED }).unwrap(),
            vec![tenant.to_string(); 100]
        );
        let rows = |command: &ReadCommand| match command.narrowing.as_deref() {
            Some(Narrowing::Listed(listed)) => listed.iter().map(|partition| partition.slices.len()).sum(),
            Some(Narrowing::Search(search)) if !matches!(search.goal, SearchGoal::Nearest(_)) => 0,
            _ => command.row_limit as usize,
        };
        // The first command of a ranking by words asks only for statistics.
        replicas.commands.borrow().iter().skip(usize::from(order.contains("BM25"))).map(rows).sum()
    };
    let by_words = TENANTS.map(|tenant| cost(tenant, "body BM25 OF 'tea'"));
    assert!(by_words.iter().zip(TENANTS).all(|(cost, rows)| *cost <= rows.min(2_000)), "{by_words:?}");
    // A vector index has no statistics, so the search needs one round to learn that the filter is selective.
    let by_vector = TENANTS.map(|tenant| cost(tenant, "v ANN OF [1, 0]"));
    assert!(by_vector.iter().zip(TENANTS).all(|(cost, rows)| *cost <= rows.min(2_000) + 2 * 816), "{by_vector:?}");
}
