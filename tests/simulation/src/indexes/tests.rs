//! The oracle accepts what a quorum may return, and nothing else.

use super::check::Check;
use super::model::{Model, Window};
use super::query::{Found, Output, Query, Row, Test};
use super::table::{Column, Place, Similarity, Table};
use super::write::Write;
use crate::oracle::Outcome;
use crate::platform::EPOCH_US;

const TABLE: Table = Table {
    partitions: 1,
    rows: 3,
    is_descending: false,
    similarity: Similarity::Euclidean,
    search: None,
    inserts_collections: true,
    has_short_ttls: true,
    has_split_rows: false,
    has_body: true,
};
const NOW_S: i64 = EPOCH_US / 1_000_000;
const WINDOW: Window = Window { began_us: 100, ended_us: 200, now_s: NOW_S, incarnations: (0, 0) };

fn place(c: i32) -> Place {
    Place { k: 0, c: Some(c) }
}

/// A model of writes that have ended, each with its row, column and value. Later writes have higher timestamps.
fn model_of(writes: &[(i32, Column, i32, Outcome)]) -> Model {
    let mut model = Model::default();
    for (timestamp, &(c, column, value, outcome)) in (0..).zip(writes) {
        let write = Write { cql: String::new(), effects: vec![(place(c), (column, 0), Some(value))], ttl_s: 0 };
        let number = model.write_begins(&write, timestamp, NOW_S, 0);
        model.write_ends(number, outcome, 0, 0);
    }
    model
}

/// Whether the keys of these rows are a valid result of `a = 1`.
fn allows(model: &Model, window: Window, limit: Option<usize>, rows: &[i32]) -> bool {
    let predicates = vec![(String::new(), Test::Cells(vec![(Column::A, 0)], vec![1]))];
    let query = Query {
        predicates,
        output: Output::Keys,
        limit,
        per_partition_limit: None,
        page_size: 100,
        is_reversed: false,
    };
    let rows = rows.iter().map(|c| Row { place: place(*c), cells: [].into() }).collect();
    Check { model, table: &TABLE, query: &query, window }.run(&Found { rows, count: None }, true).is_ok()
}

#[test]
fn acknowledged_writes_allow_one_result() {
    let model = model_of(&[(0, 1), (1, 1), (2, 1), (1, 2)].map(|(c, a)| (c, Column::A, a, Outcome::Acknowledged)));
    assert!(allows(&model, WINDOW, None, &[0, 2]) && allows(&model, WINDOW, Some(1), &[0]));
    for wrong in [&[0][..], &[2], &[0, 1, 2], &[2, 0], &[0, 0, 2]] {
        assert!(!allows(&model, WINDOW, None, wrong), "{wrong:?}");
    }
    assert!(!allows(&model, WINDOW, Some(1), &[2]) && !allows(&model, WINDOW, Some(2), &[0]));
}

#[test]
fn a_write_with_an_unknown_outcome_may_show_and_then_stays() {
    let mut model = model_of(&[(0, Column::A, 1, Outcome::Unknown), (1, Column::A, 1, Outcome::Refused)]);
    assert!(allows(&model, WINDOW, None, &[]) && allows(&model, WINDOW, None, &[0]));
    assert!(!allows(&model, WINDOW, None, &[1]));
    model.learn(place(0), (Column::A, 0), 1, &WINDOW);
    assert!(allows(&model, WINDOW, None, &[]), "a query at the same time may miss the write");
    assert!(!allows(&model, Window { began_us: 300, ended_us: 400, ..WINDOW }, None, &[]));
}

#[test]
fn truncated_rows_may_show_only_while_the_truncation_is_in_flight() {
    let model = model_of(&[(0, Column::A, 1, Outcome::Acknowledged)]);
    let (during, after) = (Window { incarnations: (0, 1), ..WINDOW }, Window { incarnations: (1, 1), ..WINDOW });
    assert!(allows(&model, during, None, &[]) && allows(&model, during, None, &[0]));
    assert!(allows(&model, after, None, &[]) && !allows(&model, after, None, &[0]));
}

#[test]
fn a_vector_search_must_return_the_nearest_rows_in_order() {
    let model = model_of(&[0, 1, 2].map(|c| (c, Column::Vector, c, Outcome::Acknowledged)));
    let (predicates, output) = (Vec::new(), Output::Nearest(3));
    let query =
        Query { predicates, output, limit: Some(2), per_partition_limit: None, page_size: 100, is_reversed: false };
    let allows = |rows: &[i32]| {
        let rows = rows.iter().map(|c| Row { place: place(*c), cells: [((Column::Vector, 0), *c)].into() }).collect();
        let check = Check { model: &model, table: &TABLE, query: &query, window: WINDOW };
        check.run(&Found { rows, count: None }, true).is_ok()
    };
    assert!(allows(&[2, 1]));
    assert!(!allows(&[1, 2]) && !allows(&[2, 0]) && !allows(&[2]) && !allows(&[2, 2]));
}

#[test]
fn a_ranking_must_return_the_best_rows_in_order() {
    // 'Tea, tea!', 'tea pot' and 'the cup of tea', ranked by 'tea'.
    let bodies = [1, 2, 7];
    let model = model_of(&[0, 1, 2].map(|c| (c, Column::Body, bodies[c as usize], Outcome::Acknowledged)));
    let (predicates, output) = (Vec::new(), Output::Ranked(1));
    let query =
        Query { predicates, output, limit: Some(2), per_partition_limit: None, page_size: 100, is_reversed: false };
    let allows = |rows: &[i32]| {
        let row = |c: &i32| Row { place: place(*c), cells: [((Column::Body, 0), bodies[*c as usize])].into() };
        let check = Check { model: &model, table: &TABLE, query: &query, window: WINDOW };
        check.run(&Found { rows: rows.iter().map(row).collect(), count: None }, true).is_ok()
    };
    assert!(allows(&[0, 1]));
    assert!(!allows(&[1, 0]) && !allows(&[0, 2]) && !allows(&[0]) && !allows(&[0, 0]));
}
