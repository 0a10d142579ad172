//! Tab completion of the shell's commands. Statements are completed as in the web page's console.

use starling_cql_advice::complete::{Context, spaced};
use starling_cql_lite::lexer::TokenKind;

use super::STATEMENT_WORDS;
use super::schema::Schema;
use crate::{command, copy, demo, help};

const LEVELS: &str = "ALL ANY EACH_QUORUM LOCAL_ONE LOCAL_QUORUM LOCAL_SERIAL ONE QUORUM SERIAL THREE TWO";

/// What can replace the word before the cursor.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Completion {
    /// The offset of that word, and its replacements.
    Words(usize, Vec<String>),
    /// The name of a file.
    File,
}

pub(crate) fn complete(text: &str, cursor: usize, schema: &Schema, keyspace: Option<&str>) -> Completion {
    let kind = |keyspace: &str, name: &str| schema.kind(keyspace, name);
    let context = Context::new(text, cursor, &schema.names, &kind, keyspace);
    if context.is_in_string() && context.before[0].is_any(&["copy", "source", "capture"]) {
        return Completion::File;
    }
    let (start, words) = context.complete(candidates);
    Completion::Words(start, words)
}

fn candidates(context: &Context<'_>) -> Vec<String> {
    let Some(first) = context.before.first() else {
        let commands = command::SUPPORTED.iter().filter(|word| !["?", "CLS", "DESC"].contains(word));
        return context.keywords(STATEMENT_WORDS.iter().chain(commands).copied().chain(demo::PHRASES));
    };
    match (first.text.to_ascii_uppercase().as_str(), context.before.len()) {
        ("CONSISTENCY", 1) => context.keywords(LEVELS.split(' ')),
        ("SERIAL", 1) => context.keywords(["CONSISTENCY"]),
        ("SERIAL", 2) => context.keywords(["SERIAL", "LOCAL_SERIAL"]),
        ("PAGING" | "EXPAND" | "TRACING" | "ELAPSED" | "LOGINS", 1) => context.keywords(["ON", "OFF"]),
        ("STOP" | "KILL" | "START", 1) => context.keywords(["NODE"]),
        ("ADD", 1) => context.keywords(["IDENTITY", "NODE"]),
        ("FORMAT", 1) => context.keywords(["TABLE", "CSV", "JSON", "JSONL", "MARKDOWN"]),
        ("SHOW", 1) => context.keywords(["VERSION", "HOST", "SESSION", "TABLES", "VIEWS", "STREAMS"]),
        ("HELP", 1) => context.keywords(help::topics()),
        ("\\", 1) => spaced("chart d dv l q watch").collect(),
        ("\\", _) => context.tables_and_views(),
        ("COPY", _) => for_copy(context),
        _ => context.for_statement(),
    }
}

fn for_copy(context: &Context<'_>) -> Vec<String> {
    let last = context.before[context.before.len() - 1];
    let has = |kind| context.before.iter().any(|word| word.kind == kind);
    match context.before.iter().find(|word| word.is_any(&["from", "to"])) {
        None if context.before.len() == 1 || last.kind == TokenKind::Dot => context.tables_and_views(),
        None if has(TokenKind::LeftParen) && !has(TokenKind::RightParen) => context.columns(),
        None => context.keywords(["FROM", "TO"]),
        Some(direction) if *direction == last => context.keywords([if last.is("to") { "STDOUT" } else { "STDIN" }]),
        Some(direction) if last.is_any(&["with", "and"]) => context.keywords(copy::option_names(direction.is("from"))),
        Some(_) if last.kind == TokenKind::Eq => Vec::new(),
        Some(_) => context.keywords([if has(TokenKind::Eq) { "AND" } else { "WITH" }]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::language::schema::{example, example_with_derived};

    /// The candidates at `|`.
    fn candidates(text: &str, schema: &Schema) -> String {
        let cursor = text.find('|').unwrap_or(text.len());
        match complete(&text.replace('|', ""), cursor, schema, Some("shop")) {
            Completion::Words(_, words) => words.iter().map(|word| word.trim_end()).collect::<Vec<_>>().join(", "),
            Completion::File => "a file".to_owned(),
        }
    }

    #[test]
    fn the_parser_and_the_schema_decide_what_is_offered() {
        let mut wrong = Vec::new();
        for (text, expected) in [
            ("sel", "select"),
            ("USE shop; CO", "CONSISTENCY, COPY"),
            ("SELECT * ", "FROM"),
            ("ST", "START NODE, STOP NODE"),
            ("ADD ", "IDENTITY, NODE"),
            ("logins o", "off, on"),
            ("SELECT * FROM ", "offers, orders, shop., system."),
            ("SELECT * FROM shop.or", "orders"),
            ("SELECT * FROM orders ", "ALLOW FILTERING, GROUP BY, LIMIT, ORDER BY, PER PARTITION LIMIT, WHERE"),
            ("SELECT * FROM orders ORDER BY customer B", "BM25 OF"),
            ("SELECT sc| FROM orders", "score("),
            ("SELECT cu| FROM orders", "current_date(, current_timestamp(, customer"),
            ("SELECT * FROM orders\nWHERE number = 1 AND cu", "customer"),
            ("INSERT INTO orders (number, t", "\"Total\""),
            ("INSERT INTO orders (number) VALUES (no", "now("),
            ("UPDATE shop.offers SET ", "price"),
            ("BEGIN BATCH DELETE FROM orders WHERE number = 1; UPDATE offers SET p", "price"),
            ("BEGIN T", "TRANSACTION"),
            ("BEGIN TRANSACTION LET a = (SELECT * FROM orders WHERE number = 1); IF a IS NULL T", "THEN"),
            ("BEGIN TRANSACTION UPDATE offers SET p", "price"),
            ("BEGIN TRANSACTION DELETE FROM orders WHERE number = 1; CO", "COMMIT TRANSACTION"),
            ("CREATE TABLE t (a a", "address, ascii"),
            ("CREATE TABLE t (a int PRIMARY KEY) WITH gc", "gc_grace_seconds"),
            ("DROP INDEX IF EXISTS b", "by_number"),
            ("DROP K", "KEYSPACE"),
            ("USE s", "shop, system"),
            ("DESC TAB", "TABLE, TABLES"),
            ("CONSISTENCY local_q", "local_quorum"),
            ("COPY orders (n", "number"),
            ("COPY orders FROM 'a", "a file"),
            ("COPY orders FROM 'a' WITH HE", "HEADER"),
            ("\\d or", "orders"),
            ("SELECT * FROM orders WHERE customer = 'se", ""),
            (".", ""),
        ] {
            let found = candidates(text, &example());
            wrong.extend((found != expected).then(|| format!("{text}: {found}")));
        }
        assert_eq!(wrong, [""; 0]);
    }

    #[test]
    fn views_and_streams_are_offered_where_the_server_accepts_them() {
        let view = "CREATE MATERIALIZED VIEW v AS SELECT * FROM";
        for (text, expected) in [
            ("CREATE MAT", "MATERIALIZED VIEW"),
            ("DESC MAT", "MATERIALIZED VIEW"),
            ("DROP MATERIALIZED ", "VIEW"),
            ("DROP MATERIALIZED VIEW IF EXISTS shop.", "orders_by_number"),
            ("DROP TABLE or", "orders"),
            ("INSERT INTO or", "orders"),
            ("\\d or", "orders, orders_by_number"),
            ("SELECT * FROM or", "orders, orders_by_number, orders_changes"),
            ("SELECT * FROM orders_changes WHERE sh", "shard"),
            ("SELECT * FROM orders WHERE number I", "IN"),
            (&format!("{view} or"), "orders"),
            (&format!("{view} orders WHERE number IS"), "IS NOT NULL"),
            (&format!("{view} orders WHERE number IS NOT NULL AND c"), "customer"),
            (&format!("{view} orders WHERE number IS NOT NULL PRIMARY KEY (n"), "number"),
            ("ALTER TABLE orders WITH cd", "cdc"),
            ("ALTER TABLE orders WITH cdc = ", "false, true"),
            ("ALTER MATERIALIZED VIEW orders_by_number WITH cd", ""),
            ("HELP CD", "CDC"),
            ("HELP VI", "VIEWS"),
        ] {
            assert_eq!(candidates(text, &example_with_derived()), expected, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn no_text_makes_it_panic(text in "(SELECT |COPY |FROM |\\\\|[.;'\"(ä ]|/\\*|--|orders){0,8}", at in 0..60_usize) {
            complete(&text, text.floor_char_boundary(at), &example(), None);
        }
    }
}
