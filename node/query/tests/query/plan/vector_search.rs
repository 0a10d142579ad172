//! `ORDER BY ... ANN OF` returns exactly the nearest rows that match.

use proptest::prelude::*;
use starling_planted::shrink_limits;

use super::indexed_reads::{small_limits, style};
use super::replicas::{BOTH, Replicas, Style};

fn replicas(similarity: &str) -> Replicas {
    searching(similarity, "auto")
}

fn searching(similarity: &str, search: &str) -> Replicas {
    let index =
        format!("(v) USING 'sai' WITH OPTIONS = {{'similarity_function': '{similarity}', 'search': '{search}'}}");
    let columns =
        "(k int, c int, v vector<float, 2>, w vector<float, 2>, m map<text, int>, plain int, PRIMARY KEY (k, c))";
    Replicas::new(columns, &[&index, "(entries(m)) USING 'sai'"])
}

fn write() -> impl Strategy<Value = (u8, String)> {
    (1..=BOTH, 0..10, 0..8, 0..5, (-20..20, 1..20), 0..3).prop_map(|(replicas, kind, k, c, (x, y), n)| {
        let cql = match kind {
            0..=5 => format!("UPDATE $ SET v = [{x}, {y}], plain = {n} WHERE k = {k} AND c = {c}"),
            6 | 7 => format!("UPDATE $ SET m['a'] = {n} WHERE k = {k} AND c = {c}"),
            8 => format!("DELETE FROM $ WHERE k = {k} AND c = {c}"),
            _ => format!("DELETE FROM $ WHERE k = {k}"),
        };
        (replicas, cql)
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    #[test]
    fn stale_replicas_give_the_best_scores_of_a_scan(
        writes in prop::collection::vec(write(), 20..120),
        similarity in prop::sample::select(vec!["cosine", "dot_product", "euclidean"]),
        queries in prop::collection::vec((0..8_usize, 1..6_usize, style()), 10),
        (limits, search) in (small_limits(), prop::sample::select(vec!["auto", "exact", "approximate"])),
    ) {
        shrink_limits(&limits);
        let mut replicas = searching(similarity, search);
        for (number, (reached, cql)) in writes.iter().enumerate() {
            // An approximate search may miss a row whose cells are split over the replicas.
            replicas.write(if search == "approximate" { BOTH } else { *reached }, cql);
            if number % 25 == 0 {
                replicas.settle();
            }
        }
        let score = |row: &String| row.split('|').next().unwrap().parse::<f32>().ok();
        for (filter, limit, style) in queries {
            let filter = ["", "", "WHERE m['a'] = 1", "WHERE plain = 1", "WHERE k IN (1, 2)", "WHERE token(k) > 0", "WHERE k IN (0, 1, 3) AND m['a'] = 0", "WHERE k = 2 AND c > 0"][filter];
            let select = format!("SELECT similarity_{similarity}(v, [3, 4]), k, c FROM $ {filter}");
            let all = replicas.select(&format!("{} ALLOW FILTERING", select.replace('$', "u")), Style::default()).unwrap();
            let mut best: Vec<f32> = all.iter().filter_map(score).collect();
            best.sort_by(|a, b| b.total_cmp(a));
            best.truncate(limit);
            let cql = format!("{} ORDER BY v ANN OF [3, 4] LIMIT {limit} ALLOW FILTERING", select.replace('$', "t"));
            let found = replicas.select(&cql, style).unwrap();
            prop_assert_eq!(found.iter().filter_map(score).collect::<Vec<f32>>(), best, "{}", cql);
            prop_assert!(found.iter().enumerate().all(|(place, row)| all.contains(row) && !found[..place].contains(row)));
        }
    }
}

/// The nearest rows are deleted on one replica only, so the other replica keeps nominating them.
#[test]
fn stale_candidates_cause_further_rounds_and_then_a_scan() {
    let mut replicas = replicas("euclidean");
    (0..120).for_each(|k| replicas.write(0b01, &format!("UPDATE $ SET v = [{k}, 0] WHERE k = {k} AND c = 0")));
    for (deleted, rounds, scans) in [(0, 1, 0), (10, 2, 0), (110, 3, 1)] {
        (0..deleted).for_each(|k| replicas.write(0b10, &format!("DELETE FROM $ WHERE k = {k}")));
        assert_eq!(replicas.rows("SELECT k FROM t ORDER BY v ANN OF [0, 0] LIMIT 1"), deleted.to_string());
        let commands = replicas.commands.borrow();
        assert_eq!(commands.iter().filter(|command| command.asks_for_candidates()).count(), rounds);
        assert_eq!(commands.iter().filter(|command| command.narrowing.is_none()).count(), scans);
    }
}

#[test]
fn a_filter_with_many_matches_is_applied_to_the_nearest_rows() {
    let mut replicas = replicas("euclidean");
    for k in 0..1_200 {
        let matches = i32::from(k % 10 != 0);
        replicas.write(0b01, &format!("UPDATE $ SET v = [{k}, 0], m['a'] = {matches} WHERE k = {k} AND c = 0"));
    }
    assert_eq!(replicas.rows("SELECT k FROM t WHERE m['a'] = 1 ORDER BY v ANN OF [0, 0] LIMIT 2"), "1 2");
    assert_eq!(replicas.rows("SELECT k FROM t WHERE m['a'] = 0 ORDER BY v ANN OF [0, 0] LIMIT 2"), "0 10");
}

/// The nearest row has its vector on one replica and its match on the other, so only the merged row passes the filter.
#[test]
fn a_selective_filter_stays_exact_if_its_answer_is_cut_off() {
    let mut replicas = searching("euclidean", "approximate");
    for k in 1..20 {
        replicas.write(0b11, &format!("UPDATE $ SET v = [{k}, 0], m['a'] = 1 WHERE k = {k} AND c = 0"));
    }
    replicas.write(0b01, "UPDATE $ SET v = [0, 0] WHERE k = 0 AND c = 0");
    replicas.write(0b10, "UPDATE $ SET m['a'] = 1 WHERE k = 0 AND c = 0");
    replicas.settle();
    let style = Style { has_tiny_answers: true, planners: &[0, 2], ..Style::default() };
    let rows = replicas.select("SELECT k FROM t WHERE m['a'] = 1 ORDER BY v ANN OF [0, 0] LIMIT 2", style);
    assert_eq!(rows.unwrap(), ["0", "1"]);
}

#[test]
fn columns_that_only_filter_do_not_count_for_the_size_of_the_result() {
    let mut replicas = Replicas::new("(k int PRIMARY KEY, v vector<float, 2>, body text)", &["(v) USING 'sai'"]);
    let body = "a".repeat(1 << 20);
    (0..18).for_each(|k| replicas.write(0b01, &format!("UPDATE $ SET v = [1, {k}], body = '{body}' WHERE k = {k}")));
    let search = |columns: &str| {
        let cql = format!("SELECT {columns} FROM t WHERE body > '' ORDER BY v ANN OF [1, 0] LIMIT 18 ALLOW FILTERING");
        replicas.select(&cql, Style::default()).map(|rows| rows.len())
    };
    assert_eq!(search("k").unwrap(), 18);
    assert!(search("k, body").unwrap_err().to_string().contains("select fewer columns"));
}

#[test]
fn a_search_by_a_static_vector_does_not_read_its_whole_partition() {
    let columns = "(k int, c int, v vector<float, 2> STATIC, PRIMARY KEY (k, c))";
    let mut replicas = Replicas::new(columns, &["(v) USING 'sai'"]);
    for (k, c) in (0..2).flat_map(|k| (0..100).map(move |c| (k, c))) {
        replicas.write(0b11, &format!("INSERT INTO $ (k, c, v) VALUES ({k}, {c}, [1, {k}])"));
    }
    let style = Style { has_tiny_answers: true, ..Style::default() };
    let rows = replicas.select("SELECT k FROM t ORDER BY v ANN OF [1, 1] LIMIT 2", style);
    assert_eq!(rows.unwrap(), ["1", "1"]);
    let commands = replicas.commands.borrow().len();
    assert!(commands < 20, "{commands} commands");
}

#[test]
fn invalid_searches_are_refused() {
    let mut db = replicas("cosine").merged;
    for (rest, message) in [
        ("ORDER BY v ANN OF [1, 0]", "must have a limit"),
        ("ORDER BY v ANN OF [1, 0] LIMIT 1001", "not greater than 1000"),
        ("ORDER BY v ANN OF [1, 0] PER PARTITION LIMIT 1 LIMIT 1", "per-partition limits"),
        ("GROUP BY k ORDER BY v ANN OF [1, 0] LIMIT 1", "aggregation"),
        ("ORDER BY v ANN OF [1, 0] DESC LIMIT 1", "Descending"),
        ("ORDER BY v ANN OF [1, 0], c LIMIT 1", "any other ordering"),
        ("ORDER BY v ANN OF [1, 0], w ANN OF [1, 0] LIMIT 1", "more than one"),
        ("ORDER BY w ANN OF [1, 0] LIMIT 1", "requires the column to be indexed"),
        ("ORDER BY v ANN OF ? LIMIT 1", "null value"),
        ("ORDER BY v ANN OF [0, 0] LIMIT 1", "Zero vectors"),
        ("ORDER BY v ANN OF [NaN, 0] LIMIT 1", "finite"),
        ("WHERE plain = 1 ORDER BY v ANN OF [1, 0] LIMIT 1", "use ALLOW FILTERING"),
    ] {
        let error = db.error(&format!("SELECT k FROM t {rest}"));
        assert!(error.contains(message), "{rest}: {error}");
    }
}

#[test]
fn a_search_on_a_masked_column_counts_as_a_restriction() {
    let mut db = replicas("cosine").merged;
    db.ddl("ALTER TABLE t ALTER v MASKED WITH mask_null()");
    let prepared = db.prepare("SELECT k FROM t ORDER BY v ANN OF [1, 0] LIMIT 1").unwrap();
    assert_eq!(prepared.masked().unwrap().1, ["v"]);
}

#[test]
fn vectors_beyond_the_range_of_32_bit_arithmetic_are_ranked_correctly() {
    let vectors = ["[1, 0]", "[Infinity, 0]", "[1e-30, 1e-29]", "[1e30, 1e29]", "[NaN, 0]", "[-1, 1]", "[3e38, -3e38]"];
    for (similarity, wanted, nearest) in [
        ("cosine", "[1, 0]", ["0", "3", "6", "2", "5"]),
        ("cosine", "[1e-30, 0]", ["0", "3", "6", "2", "5"]),
        ("dot_product", "[4, 4.5]", ["3", "0", "5", "2", "6"]),
    ] {
        let mut replicas = replicas(similarity);
        for (k, vector) in vectors.iter().enumerate() {
            replicas.write(BOTH, &format!("UPDATE $ SET v = {vector} WHERE k = {k} AND c = 0"));
        }
        let found = replicas.select(&format!("SELECT k FROM t ORDER BY v ANN OF {wanted} LIMIT 9"), Style::default());
        assert_eq!(found.unwrap(), nearest, "{similarity} of {wanted}");
    }
}
