//! Completion of CQL. The parser says which keywords and which kinds of names can follow, and the schema has the names.

use starling_cql_lite::lexer::TokenKind;
use starling_cql_lite::parser::split_statements;

use crate::grammar::{Beginning, FUNCTIONS, TABLE_OPTIONS, TYPES};
use crate::names::{Keyspace, Schema};
use crate::{BEFORE_TABLE, STATEMENT_WORDS, Word, quoted, table_of, words};

/// The parser runs once for each keyword, so longer statements get no completion.
const STATEMENT_BYTES_MAX: usize = 16 << 10;

/// The kinds of objects that SELECT reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A table.
    Table,
    /// A materialized view.
    View,
    /// The table of a change stream.
    Stream,
}

/// The statement at the cursor, and the names that it may use.
pub struct Context<'a> {
    names: &'a Schema,
    kind: &'a dyn Fn(&str, &str) -> Kind,
    keyspace: Option<&'a str>,
    cursor: usize,
    /// The letters before the cursor that a completion replaces.
    typed: &'a str,
    /// The statement up to those letters.
    beginning: &'a str,
    /// The words of that beginning.
    pub before: Vec<Word<'a>>,
    /// All words of the statement, also those after the cursor.
    all: Vec<Word<'a>>,
}

/// The words of a list that is separated by spaces.
pub fn spaced(list: &str) -> impl Iterator<Item = String> {
    list.split_whitespace().map(str::to_owned)
}

fn is_name(word: &Word<'_>) -> bool {
    word.kind == TokenKind::Word || word.text.starts_with('"')
}

impl<'a> Context<'a> {
    /// `cursor` is the offset of a character of `text`, or its length. `kind` takes the names of a keyspace and of a table in
    /// `names`. `keyspace` is the keyspace in use.
    pub fn new(
        text: &'a str,
        cursor: usize,
        names: &'a Schema,
        kind: &'a dyn Fn(&str, &str) -> Kind,
        keyspace: Option<&'a str>,
    ) -> Self {
        let start = split_statements(&text[..cursor]).rest.map_or(cursor, |rest| rest.offset);
        let mut before = words(&text[start..cursor]);
        let is_typed = |word: &mut Word<'_>| start + word.start + word.text.len() == cursor && is_name(word);
        let typed = before.pop_if(is_typed).map_or("", |word| word.text);
        let beginning = &text[start..cursor - typed.len()];
        Context { names, kind, keyspace, cursor, typed, beginning, before, all: words(&text[start..]) }
    }

    /// Whether the cursor is in a string or a comment that has not ended.
    pub fn is_in_string(&self) -> bool {
        self.before.last().is_some_and(|word| word.kind == TokenKind::Unterminated && !is_name(word))
    }

    /// The offset of the word before the cursor, and those candidates that begin with that word, in alphabetical order.
    pub fn complete(&self, candidates: impl FnOnce(&Self) -> Vec<String>) -> (usize, Vec<String>) {
        if self.is_in_string() || self.beginning.len() > STATEMENT_BYTES_MAX {
            return (self.cursor, Vec::new());
        }
        let key = |word: &str| word.trim_start_matches('"').to_lowercase();
        let mut candidates = candidates(self);
        candidates.retain(|candidate| key(candidate).starts_with(&key(self.typed)));
        candidates.sort_by_key(|candidate| key(candidate));
        candidates.dedup();
        (self.cursor - self.typed.len(), candidates)
    }

    /// Writes keywords in the case of the typed letters, each with a space after it.
    pub fn keywords<'k>(&self, keywords: impl IntoIterator<Item = &'k str>) -> Vec<String> {
        let is_lower_case = self.typed.starts_with(|first: char| first.is_ascii_lowercase());
        let written = |word: &str| if is_lower_case { word.to_lowercase() } else { word.to_owned() } + " ";
        keywords.into_iter().map(written).collect()
    }

    /// The keywords and names that can follow in a statement of CQL.
    pub fn for_statement(&self) -> Vec<String> {
        let Some(&last) = self.before.last() else {
            return self.keywords(STATEMENT_WORDS.iter().copied().chain(["DESCRIBE"]));
        };
        let beginning = Beginning(self.beginning);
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
            "keyspace" | "use" if !is_create => found.extend(self.names.keyspaces.keys().map(|name| quoted(name))),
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
        self.names.keyspaces.get(self.keyspace?)
    }

    /// After `keyspace.`, the names in that keyspace. Otherwise those in the current keyspace, and the keyspaces.
    fn qualified(&self, names: impl for<'k> Fn(&str, &'k Keyspace) -> Vec<&'k String>) -> Vec<String> {
        let keyspaces = &self.names.keyspaces;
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
            keyspace.tables.keys().filter(|table| kinds.contains(&(self.kind)(name, table))).collect()
        })
    }

    /// The names of tables and views, or of keyspaces that may qualify them.
    pub fn tables_and_views(&self) -> Vec<String> {
        self.of_kinds(&[Kind::Table, Kind::View])
    }

    /// The columns of the table that the statement names.
    pub fn columns(&self) -> Vec<String> {
        let table = table_of(&self.all, self.before.len());
        let columns =
            table.and_then(|(keyspace, table)| self.names.columns(keyspace.as_deref().or(self.keyspace), &table));
        columns.unwrap_or_default().iter().map(|name| quoted(name)).collect()
    }
}
