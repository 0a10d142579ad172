//! The relations that Cassandra 6 adds: BETWEEN, NOT IN and NOT CONTAINS.

use starling_cql_lite::ast::{BetweenSubject, RelationKind, Statement};
use starling_cql_lite::parser::parse_statement;

fn relations(clause: &str) -> Vec<RelationKind> {
    match parse_statement(&format!("SELECT * FROM t WHERE {clause}")).map(|parsed| parsed.statement) {
        Ok(Statement::Select(select)) => select.relations.into_iter().map(|relation| relation.kind).collect(),
        other => panic!("{clause}: {other:?}"),
    }
}

#[test]
fn relations_are_printed_as_they_were_written() {
    let written = [
        "a BETWEEN 1 AND 2 + 3",
        "(a, b) BETWEEN (1, 2) AND ?",
        "token(a, b) BETWEEN -5 AND :last",
        "a NOT IN (1, 2)",
        "a NOT IN ()",
        "a NOT IN ?",
        "(a, b) NOT IN ((1, 2), ?)",
        "s NOT CONTAINS 'x'",
        "m NOT CONTAINS KEY 'x'",
    ];
    let printed: Vec<String> = relations(&written.join(" AND ")).iter().map(ToString::to_string).collect();
    assert_eq!(printed, written);
}

#[test]
fn between_is_not_reserved() {
    let parsed = relations("between BETWEEN 1 AND 2 AND between = 3");
    assert!(matches!(
        &parsed[..],
        [RelationKind::Between { subject: BetweenSubject::Column(name), .. }, RelationKind::Column { .. }]
            if name.name == "between"
    ));
    assert!(parse_statement("CREATE TABLE between (between int PRIMARY KEY)").is_ok());
}

#[test]
fn incomplete_relations_are_syntax_errors() {
    for clause in [
        "a BETWEEN 1",
        "a BETWEEN 1 AND",
        "a NOT = 1",
        "a NOT LIKE 'x'",
        "(a, b) BETWEEN 1 AND 2",
        "(a) NOT CONTAINS 1",
    ] {
        assert!(parse_statement(&format!("SELECT * FROM t WHERE {clause}")).is_err(), "{clause}");
    }
}
