//! The terms that storage extracts from cells and keys are the terms that a query looks up.

use starling_catalog::schema::{Analyzer, Index, Table};
use starling_cql_lite::ordered;
use starling_cql_lite::types::CqlType;
use starling_storage::index::Source;
use starling_storage::key::{KeyComponent, compose};

use super::session::Session;

/// A table with one index, which `rest` defines.
fn indexed(rest: &str) -> (Table, Index) {
    let mut session = Session::new();
    session.run(
        "CREATE TABLE t (p text, q int, c text, d int, s int static, n decimal, l list<int>, st set<text>, m map<int, int>, \
         ve vector<float, 2>, PRIMARY KEY ((p, q), c, d)) WITH CLUSTERING ORDER BY (c ASC, d DESC)",
    );
    session.run(&format!("CREATE INDEX ON t {rest}"));
    (session.table("t").clone(), Index::clone(&session.table("t").indexes[0]))
}

fn stored((table, index): &(Table, Index), path: Option<&[u8]>, value: &[u8]) -> Vec<Vec<u8>> {
    let mut terms = Vec::new();
    index.definition(table).terms.terms(path, value, &mut |term| terms.push(term.to_vec()));
    terms
}

fn wanted((table, index): &(Table, Index), value: &[u8]) -> Vec<u8> {
    index.term(table, value).to_vec()
}

fn ordered_int(number: i32) -> Vec<u8> {
    let mut bytes = Vec::new();
    ordered::encode(&CqlType::Int, &number.to_be_bytes(), &mut bytes).unwrap();
    bytes
}

#[test]
fn terms_have_the_order_and_the_equality_of_their_values() {
    let ints = indexed("(s)");
    assert!(matches!(ints.1.definition(&ints.0).source, Source::StaticColumn(_)));
    let values = [&[][..], &i32::MIN.to_be_bytes(), &(-1_i32).to_be_bytes(), &[0; 4], &7_i32.to_be_bytes()];
    assert!(values.map(|value| wanted(&ints, value)).is_sorted_by(|a, b| a < b));
    values.iter().for_each(|value| assert_eq!(stored(&ints, None, value), [wanted(&ints, value)]));
    // 1.0 and 1.00.
    let decimals = indexed("(n)");
    assert_eq!(stored(&decimals, None, &[0, 0, 0, 1, 10]), [wanted(&decimals, &[0, 0, 0, 2, 100])]);
}

#[test]
fn key_columns_are_taken_from_the_composed_keys() {
    let (number, partition_key) = ((-2_i32).to_be_bytes(), b"\0\x02ab\0\0\x04\xFF\xFF\xFF\xFE\0");
    let clustering = compose(&[
        KeyComponent { bytes: b"x\0y", fixed_length: None, reversed: false },
        KeyComponent { bytes: &ordered_int(-2), fixed_length: Some(4), reversed: true },
    ]);
    for (column, source, key, value) in [
        ("(p)", Source::PartitionKey, &partition_key[..], &b"ab"[..]),
        ("(q)", Source::PartitionKey, partition_key, &number),
        ("(c)", Source::Clustering, &clustering, b"x\0y"),
        ("(d)", Source::Clustering, &clustering, &number),
    ] {
        let of = indexed(column);
        assert_eq!(of.1.definition(&of.0).source, source);
        assert_eq!(stored(&of, None, key), [wanted(&of, value)], "{column}");
    }
    // A row that was written while the table was compact.
    let short = compose(&[KeyComponent { bytes: b"x", fixed_length: None, reversed: false }]);
    assert_eq!(stored(&indexed("(c)"), None, &short), [b"x"]);
    assert!(stored(&indexed("(d)"), None, &short).is_empty());
}

#[test]
fn collections_are_indexed_by_the_part_that_the_target_names() {
    let (key, value, path) = ((-1_i32).to_be_bytes(), 5_i32.to_be_bytes(), ordered_int(-1));
    for (target, looked_up) in [("(l)", value), ("(values(m))", value), ("(keys(m))", key)] {
        let of = indexed(target);
        assert_eq!(stored(&of, Some(&path), &value), [wanted(&of, &looked_up)], "{target}");
    }
    let entries = indexed("(entries(m))");
    assert_eq!(stored(&entries, Some(&path), &value), [entries.1.entry_term(&entries.0, &key, &value).to_vec()]);
    assert_ne!(entries.1.entry_term(&entries.0, &key, &[]), entries.1.entry_term(&entries.0, &[], &key));
    let set = indexed("(st) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}");
    assert_eq!(stored(&set, Some(b"Ab"), &[]), [wanted(&set, b"aB")]);
}

#[test]
fn only_a_storage_attached_index_on_a_vector_is_a_vector_index() {
    for (rest, is_vector) in [("(ve) USING 'sai'", true), ("(ve)", false)] {
        let of = indexed(rest);
        assert_eq!(of.1.definition(&of.0).is_vector, is_vector);
        assert_eq!(stored(&of, None, &[0; 8]).is_empty(), is_vector);
    }
}

#[test]
fn analyzers_fold_case_composition_and_accents() {
    let with = |ignores_case, normalizes, folds_to_ascii| Analyzer {
        ignores_case,
        normalizes,
        folds_to_ascii,
        delimiter: None,
    };
    assert_eq!(with(true, false, false).fold("ÉΟΔΟΣ"), with(true, false, false).fold("éοδος"));
    assert_eq!(with(false, true, false).fold("E\u{301}"), "É");
    assert_eq!(with(false, false, true).fold("Éß Łøﬁ “й” 한"), "Ess Lofi \"й\" 한");
    assert_eq!(with(true, true, true).tokens("E\u{301}Æ"), ["eae"]);
    assert_eq!(with(true, false, false).tokens(""), [""]);
}
