//! Tab completion. The parser says which keywords and which kinds of names can follow, and the schema has the names.

use starling_cql_lite::lexer::TokenKind;
use starling_cql_lite::parser::split_statements;

use super::grammar::{Beginning, FUNCTIONS, TABLE_OPTIONS, TYPES};
use super::schema::{Keyspace, Kind, Schema};
use super::{BEFORE_TABLE, STATEMENT_WORDS, Word, quoted, table_of, words};
use crate::{command, copy, demo, help};

/// The parser runs once for each keyword, so longer statements get no completion.
const STATEMENT_BYTES_MAX: usize = 16 << 10;

const LEVELS: &str = "ALL ANY EACH_QUORUM LOCAL_ONE LOCAL_QUORUM LOCAL_SERIAL ONE QUORUM SERIAL THREE TWO";

/// What can replace the word before the cursor.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Completion {
    /// The offset of that word, and its replacements.
    Words(usize, Vec<String>),
    /// The name of a file.
    File,
}

struct Context<'a> {
    schema: &'a Schema,
    keyspace: Option<&'a str>,
    /// The statement up to the word that is completed, as text and as words.
    beginning: &'a str,
    before: Vec<Word<'a>>,
    /// All words of the statement, also those after the cursor.
    all: Vec<Word<'a>>,
    /// Whether keywords are written in lower case, as the typed letters are.
    is_lower_case: bool,
}

pub(crate) fn complete(text: &str, cursor: usize, schema: &Schema, keyspace: Option<&str>) -> Completion {
    let nothing = Completion::Words(cursor, Vec::new());
    let start = split_statements(&text[..cursor]).rest.map_or(cursor, |rest| rest.offset);
    let mut before = words(&text[start..cursor]);
    let touches = |word: &mut Word<'_>| start + word.start + word.text.len() == cursor;
    let is_name = |word: &Word<'_>| word.kind == TokenKind::Word || word.text.starts_with('"');
    if before.last().is_some_and(|word| word.kind == TokenKind::Unterminated && !is_name(word)) {
        let takes_file = before[0].is_any(&["copy", "source", "capture"]);
        return if takes_file { Completion::File } else { nothing };
    }
    let typed = before.pop_if(|word| touches(word) && is_name(word)).map_or("", |word| word.text);
    let beginning = &text[start..cursor - typed.len()];
    if beginning.len() > STATEMENT_BYTES_MAX {
        return nothing;
    }
    let is_lower_case = typed.starts_with(|first: char| first.is_ascii_lowercase());
    let context = Context { schema, keyspace, beginning, before, all: words(&text[start..]), is_lower_case };
    let key = |word: &str| word.trim_start_matches('"').to_lowercase();
    let mut candidates = context.candidates();
    candidates.retain(|candidate| key(candidate).starts_with(&key(typed)));
    candidates.sort_by_key(|candidate| key(candidate));
    candidates.dedup();
    Completion::Words(cursor - typed.len(), candidates)
}

fn spaced(list: &str) -> impl Iterator<Item = String> {
    list.split_whitespace().map(str::to_owned)
}

impl Context<'_> {
    fn keywords<'k>(&self, keywords: impl IntoIterator<Item = &'k str>) -> Vec<String> {
        let written = |word: &str| if self.is_lower_case { word.to_lowercase() } else { word.to_owned() } + " ";
        keywords.into_iter().map(written).collect()
    }

    fn candidates(&self) -> Vec<String> {
        let Some(first) = self.before.first() else {
            let commands = command::SUPPORTED.iter().filter(|word| !["?", "CLS", "DESC"].contains(word));
            return self.keywords(STATEMENT_WORDS.iter().chain(commands).copied().chain(demo::PHRASES));
        };
        match (first.text.to_ascii_uppercase().as_str(), self.before.len()) {
            ("CONSISTENCY", 1) => self.keywords(LEVELS.split(' ')),
            ("SERIAL", 1) => self.keywords(["CONSISTENCY"]),
            ("SERIAL", 2) => self.keywords(["SERIAL", "LOCAL_SERIAL"]),
            ("PAGING" | "EXPAND" | "TRACING" | "ELAPSED" | "LOGINS", 1) => self.keywords(["ON", "OFF"]),
            ("STOP" | "KILL" | "START", 1) => self.keywords(["NODE"]),
            ("ADD", 1) => [self.for_statement(), self.keywords(["NODE"])].concat(),
            ("FORMAT", 1) => self.keywords(["TABLE", "CSV", "JSON", "JSONL", "MARKDOWN"]),
            ("SHOW", 1) => self.keywords(["VERSION", "HOST", "SESSION", "TABLES", "VIEWS", "STREAMS"]),
            ("HELP", 1) => self.keywords(help::topics()),
            ("\\", 1) => spaced("chart d dv l q watch").collect(),
            ("\\", _) => self.tables_and_views(),
            ("COPY", _) => self.for_copy(),
            _ => self.for_statement(),
        }
    }

    fn for_copy(&self) -> Vec<String> {
        let last = self.before[self.before.len() - 1];
        let has = |kind| self.before.iter().any(|word| word.kind == kind);
        match self.before.iter().find(|word| word.is_any(&["from", "to"])) {
            None if self.before.len() == 1 || last.kind == TokenKind::Dot => self.tables_and_views(),
            None if has(TokenKind::LeftParen) && !has(TokenKind::RightParen) => self.columns(),
            None => self.keywords(["FROM", "TO"]),
            Some(direction) if *direction == last => self.keywords([if last.is("to") { "STDOUT" } else { "STDIN" }]),
            Some(direction) if last.is_any(&["with", "and"]) => self.keywords(copy::option_names(direction.is("from"))),
            Some(_) if last.kind == TokenKind::Eq => Vec::new(),
            Some(_) => self.keywords([if has(TokenKind::Eq) { "AND" } else { "WITH" }]),
        }
    }

    fn for_statement(&self) -> Vec<String> {
        let (beginning, last) = (Beginning(self.beginning), self.before[self.before.len() - 1]);
        if matches!(self.before[..], [verb, .., option, sign] if verb.is_any(&["create", "alter"]) && option.is("cdc") && sign.kind == TokenKind::Eq)
        {
            return spaced("true false").collect();
        }
        let mut found = self.keywords(beginning.keywords(last.text));
        if !beginning.accepts_name() {
            if beginning.accepts_function() {
                found.extend(spaced(FUNCTIONS));
            }
            return found;
        }
        // The keyword that decides the kind of name comes before `keyspace.` and IF EXISTS.
        let unqualified =
            &self.before[..self.before.len().saturating_sub(if last.kind == TokenKind::Dot { 2 } else { 0 })];
        let deciding = unqualified.iter().rfind(|word| !word.is_any(&["if", "not", "exists"])).unwrap_or(&last);
        let is_create = self.before[0].is("create");
        match deciding.text.to_ascii_lowercase().as_str() {
            "keyspace" | "use" if !is_create => {
                found.extend(self.schema.names.keyspaces.keys().map(|name| quoted(name)))
            }
            "keyspace" | "role" | "user" => {}
            "table" | "type" | "index" | "view" if is_create => found.extend(self.qualified(|_, _| Vec::new())),
            "type" => found.extend(self.qualified(|_, keyspace| keyspace.types.iter().collect())),
            "index" => found.extend(self.qualified(|_, keyspace| keyspace.indexes.iter().collect())),
            "describe" | "desc" => found.extend(self.tables_and_views()),
            "view" => found.extend(self.of_kinds(&[Kind::View])),
            "from" if !is_create && self.before.iter().any(|word| word.is("select")) => {
                found.extend(self.of_kinds(&[Kind::Table, Kind::View, Kind::Stream]));
            }
            word if BEFORE_TABLE.contains(&word) && (word != "like" || is_create) => {
                found.extend(self.of_kinds(&[Kind::Table]))
            }
            _ if beginning.accepts_type() => {
                found = spaced(TYPES).collect();
                found.extend(self.current().into_iter().flat_map(|keyspace| &keyspace.types).map(|name| quoted(name)));
            }
            "with" | "and"
                if self.before[0].is_any(&["create", "alter"]) && self.before.iter().any(|word| word.is("with")) =>
            {
                found.extend(self.options())
            }
            _ => {
                let columns = if beginning.accepts_column() { self.columns() } else { Vec::new() };
                let is_selector = !self.before.iter().any(|word| word.is("from"));
                let has_functions = beginning.accepts_function() && (columns.is_empty() || is_selector);
                found.extend(columns.into_iter().chain(spaced(FUNCTIONS).filter(|_| has_functions)));
            }
        }
        found
    }

    /// The options of the keyspace, table or view that the statement creates or alters.
    fn options(&self) -> impl Iterator<Item = String> {
        let is_about = |object| self.before.get(1).is_some_and(|word| word.is(object));
        let is_view = is_about("materialized");
        spaced(if is_about("keyspace") { "replication durable_writes" } else { TABLE_OPTIONS })
            .filter(move |option| !is_view || !["cdc", "default_time_to_live"].contains(&option.as_str()))
    }

    fn current(&self) -> Option<&Keyspace> {
        self.schema.names.keyspaces.get(self.keyspace?)
    }

    /// After `keyspace.`, the names in that keyspace. Otherwise those in the current keyspace, and the keyspaces.
    fn qualified(&self, names: impl for<'k> Fn(&str, &'k Keyspace) -> Vec<&'k String>) -> Vec<String> {
        let keyspaces = &self.schema.names.keyspaces;
        let listed = |keyspace: Option<&str>| -> Vec<String> {
            let found = keyspace.and_then(|name| Some(names(name, keyspaces.get(name)?)));
            found.unwrap_or_default().into_iter().map(|name| quoted(name)).collect()
        };
        match self.before.as_slice() {
            [.., keyspace, dot] if dot.kind == TokenKind::Dot => listed(keyspace.name().as_deref()),
            _ => listed(self.keyspace).into_iter().chain(keyspaces.keys().map(|name| quoted(name) + ".")).collect(),
        }
    }

    fn of_kinds(&self, kinds: &[Kind]) -> Vec<String> {
        self.qualified(|name, keyspace| {
            keyspace.tables.keys().filter(|table| kinds.contains(&self.schema.kind(name, table))).collect()
        })
    }

    fn tables_and_views(&self) -> Vec<String> {
        self.of_kinds(&[Kind::Table, Kind::View])
    }

    fn columns(&self) -> Vec<String> {
        let table = table_of(&self.all, self.before.len());
        let columns = table
            .and_then(|(keyspace, table)| self.schema.names.columns(keyspace.as_deref().or(self.keyspace), &table));
        columns.unwrap_or_default().iter().map(|name| quoted(name)).collect()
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
