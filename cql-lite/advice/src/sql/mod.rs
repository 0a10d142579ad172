//! Recognises SQL in a refused statement, and says what to write in CQL.

#[doc(hidden)]
pub mod refusal;

use starling_cql_lite::lexer::TokenKind;
use starling_cql_lite::lexer::keyword::is_reserved;
use starling_cql_lite::parser::syntax_error;

use crate::grammar::Beginning;
use crate::{Word, place, words};

const VIEW: &str = "CQL has only materialized views, which show a table under another primary key: CREATE MATERIALIZED VIEW by_email AS \
    SELECT * FROM users WHERE email IS NOT NULL AND id IS NOT NULL PRIMARY KEY (email, id);";
const TRANSACTION: &str = "A transaction is one statement in CQL, on tables WITH transactional_mode = 'full': BEGIN TRANSACTION \
    LET old = (SELECT b FROM t WHERE a = 1); IF old.b >= 5 THEN UPDATE t SET b -= 5 WHERE a = 1; UPDATE t SET b += 5 WHERE a = 2; \
    END IF COMMIT TRANSACTION; To write without reading, use BEGIN BATCH ... APPLY BATCH, on any table.";
const ELSE: &str =
    "A transaction has no ELSE. Let it SELECT the values that decide, and send a second transaction if necessary.";
const RESERVED: &str = "This word is reserved in CQL. To use it as a name, write it in double quotes, as in \"order\".";
const QUOTES: &str = "Text goes in single quotes, as in 'Sun'. Double quotes are for names.";

/// Phrases of SQL, with `|` between alternatives, and the advice for them. `#` also stands for a number, `"` for a quoted name,
/// and `'` for a text.
const PHRASES: [(&str, &str); 28] = [
    ("create view|create or replace view|create or replace materialized", VIEW),
    ("drop view|alter view|describe view", "Write MATERIALIZED VIEW in place of VIEW."),
    ("refresh materialized", "A materialized view needs no refresh: each write to its table updates it."),
    ("join", "CQL has no JOIN. Store the columns that a query needs in one table, or run two queries."),
    ("or", "CQL has no OR. For several values of one column, write column IN (a, b). Otherwise run two queries."),
    ("union|intersect|except", "CQL cannot combine queries. Run them one after the other."),
    ("( select", "CQL has no subqueries. Run the inner query first, and put its result into the outer query."),
    ("having", "CQL has no HAVING. Filter the groups in your application."),
    (
        "offset|limit # ,",
        "CQL has no OFFSET. Continue after the last row, as in WHERE ... AND id > 20, or use the driver's paging.",
    ),
    ("is null|is not", "CQL cannot search for null. Store a value that stands for it, or filter in your application."),
    (
        "< - >|<= >|< # >|< + >|cosine_distance (|l2_distance (",
        "To find the nearest vectors, write ORDER BY embedding ANN OF [1, 0] LIMIT 10. The column's index decides the measure.",
    ),
    (
        "match '|match (|matches '|against (|@ @|to_tsvector (|contains (",
        "To find words in a text, write WHERE body : 'some words'. To rank by them, write ORDER BY body BM25 OF 'some words' LIMIT 10.",
    ),
    ("$ #|= % s|( % s", "Bind markers are ? and :name in CQL, and only a driver can send values for them."),
    ("< >", "Write != for \"not equal\"."),
    ("varchar ( #|char ( #|text ( #", "Text has no length in CQL: write text. To limit it, add CHECK LENGTH() <= 20."),
    (
        "decimal ( #|numeric ( #|int ( #|float ( #|timestamp ( #",
        "Types have no size in CQL: leave out the parentheses.",
    ),
    (
        "auto_increment|autoincrement|generated",
        "CQL has no sequences. Give the column the type uuid, and insert uuid(); or timeuuid, and insert now().",
    ),
    ("foreign|references", "CQL has no foreign keys. Leave the clause out."),
    (
        "unique",
        "Only the primary key is unique in CQL. To claim a value once, INSERT it IF NOT EXISTS into a table with that key.",
    ),
    ("default", "Columns have no defaults in CQL. Write the value in each INSERT."),
    (
        "create database",
        "A database is a keyspace: CREATE KEYSPACE name WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 3};",
    ),
    ("show tables|show databases", "Write DESCRIBE TABLES or DESCRIBE KEYSPACES."),
    ("drop database", "A database is a keyspace: write DROP KEYSPACE."),
    ("add column|drop column", "Leave out the word COLUMN."),
    (") , (", "An INSERT writes one row in CQL. Repeat it for each row, or load a file with COPY."),
    ("start transaction|begin transaction|begin work|commit|rollback|savepoint", TRANSACTION),
    ("= \"|like \"", QUOTES),
    ("`", "Names go in double quotes in CQL, and most names need none."),
];

/// Types of SQL, and the type of CQL for them.
const TYPES: [(&str, &str); 9] = [
    ("integer mediumint", "int"),
    ("long", "bigint"),
    ("string char nvarchar clob json jsonb", "text"),
    ("bool", "boolean"),
    ("datetime timestamptz", "timestamp"),
    ("numeric number money", "decimal"),
    ("real", "float"),
    ("bytea binary varbinary", "blob"),
    ("serial bigserial", "uuid, and insert uuid()"),
];

/// The parser can notice the error this many words after the beginning of a phrase, or one word before it.
const PHRASE_WORDS_MAX: usize = 3;

/// A statement is parsed again for each reserved word that it uses as a name, up to these limits.
const RESERVED_NAMES_MAX: usize = 16;
const REPARSED_BYTES_MAX: usize = 64 << 10;

/// The advice for a syntax error at this offset, in bytes.
pub fn for_syntax_error(statement: &str, offset: usize) -> Option<&'static str> {
    if parses_with_quotes(statement, offset) {
        return Some(RESERVED);
    }
    let words = words(statement);
    let at = words.iter().take_while(|word| word.start < offset).count();
    if is_text_in_double_quotes(statement, &words, at) {
        return Some(QUOTES);
    }
    // The definition of a view rightly has IS NOT NULL.
    if begins_with(&words, "create materialized view") && !words.iter().any(|word| word.is("join")) {
        return (at == words.len() || words[at].text == ";").then_some(VIEW);
    }
    if begins_with(&words, "begin transaction") && words.len() > 3 {
        return for_transaction(&words, at);
    }
    // In `LEFT OUTER JOIN`, or after a table's alias, the error is further ahead of the word that tells.
    let reach = |phrase: &str| if phrase == "join" { words.len() } else { words.len().min(at + 2) };
    let is_near = |phrase: &str| {
        (at.saturating_sub(PHRASE_WORDS_MAX)..reach(phrase)).any(|start| begins_with(&words[start..], phrase))
    };
    let found = PHRASES.iter().find(|(phrases, _)| phrases.split('|').any(is_near));
    found.map(|(_, advice)| *advice).or_else(|| for_missing_clause(&words, at))
}

/// `at` is the index of the word with the error.
fn for_transaction(words: &[Word<'_>], at: usize) -> Option<&'static str> {
    Some(match words.get(at).map(|word| word.text.to_ascii_lowercase()).as_deref() {
        Some("else") => ELSE,
        Some("or") => "The conditions of a transaction can only be joined with AND.",
        Some("let" | "select" | "if") => {
            "A transaction has its parts in this order: each LET, one SELECT, one IF, and the writes."
        }
        Some(";") if at == 2 => TRANSACTION,
        _ if at > 0 && words[at - 1].is("commit") => "Write COMMIT TRANSACTION.",
        _ => return None,
    })
}

/// Whether the statement's only mistake is that it uses reserved words as names. The first error is at `offset`.
fn parses_with_quotes(statement: &str, mut offset: usize) -> bool {
    if statement.len() > REPARSED_BYTES_MAX {
        return false;
    }
    let mut text = statement.to_owned();
    for _ in 0..RESERVED_NAMES_MAX {
        let word = words(&text).iter().find(|word| word.start == offset).map(|word| word.text.to_ascii_lowercase());
        let Some(word) = word.filter(|word| is_reserved(word)) else { break };
        text.replace_range(offset..offset + word.len(), &format!("\"{word}\""));
        let Some(error) = syntax_error(&text) else { return true };
        offset = place::offset(&text, &error.to_string()).unwrap_or(text.len());
    }
    false
}

/// Whether the word with the error is a quoted name, and the parser gets past it in single quotes.
fn is_text_in_double_quotes(statement: &str, words: &[Word<'_>], at: usize) -> bool {
    let word = words.get(at).filter(|word| word.kind == TokenKind::QuotedName && statement.len() <= REPARSED_BYTES_MAX);
    word.is_some_and(|word| Beginning(&statement[..word.start]).accepts("''"))
}

fn begins_with(words: &[Word<'_>], phrase: &str) -> bool {
    phrase.split(' ').enumerate().all(|(index, wanted)| {
        words.get(index).is_some_and(|word| match wanted {
            "#" => word.text.starts_with(|letter: char| letter.is_ascii_digit() || letter == '#'),
            "'" => word.kind == TokenKind::String,
            "\"" => word.kind == TokenKind::QuotedName,
            "`" => word.text.starts_with('`'),
            _ => word.text.eq_ignore_ascii_case(wanted),
        })
    })
}

/// `at` is the index of the word with the error.
fn for_missing_clause(words: &[Word<'_>], at: usize) -> Option<&'static str> {
    let (first, is_at_end) = (words.first()?, words[at..].iter().all(|word| word.text == ";"));
    let lacks = |keyword: &str| is_at_end && !words.iter().any(|word| word.is(keyword));
    Some(match first.text.to_ascii_lowercase().as_str() {
        "insert" if words.get(at)?.is("values") && !words[..at].iter().any(|word| word.text == "(") => {
            "An INSERT has to name its columns in CQL: INSERT INTO t (a, b) VALUES (1, 2)."
        }
        "update" if lacks("where") => "An UPDATE needs WHERE with the row's whole primary key.",
        "begin" if lacks("batch") => TRANSACTION,
        // TRUNCATE would also delete the columns that the user wants to keep.
        "delete" if lacks("where") && !words.get(1)?.is("from") => {
            "A DELETE of columns needs WHERE with the row's whole primary key."
        }
        "delete" if lacks("where") => {
            "A DELETE needs WHERE with the partition key. TRUNCATE deletes all rows of a table."
        }
        "select" if lacks("from") => "A SELECT needs FROM. To try an expression, select it FROM system.local.",
        "create" if words.get(1)?.is("keyspace") && lacks("with") => {
            "A keyspace needs its number of replicas: add WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 3}"
        }
        _ => return None,
    })
}

/// The advice for the server's message about a statement whose syntax is right.
pub fn for_refusal(message: &str) -> Option<String> {
    if let Some(name) = message.strip_prefix("Unknown type ").and_then(|name| name.rsplit('.').next()) {
        let (_, cql) = TYPES.iter().find(|(names, _)| names.split(' ').any(|known| known == name))?;
        return Some(format!("In CQL, write {cql}."));
    }
    let advice = match message {
        _ if message.starts_with("No PRIMARY KEY") => {
            "Every table needs a primary key, as in (id uuid PRIMARY KEY, ...)."
        }
        _ if message.starts_with("No keyspace has been specified") => {
            "Write keyspace.table, or run USE first. DESCRIBE KEYSPACES lists the keyspaces."
        }
        _ if message.starts_with("Cannot use ALTER TABLE on a materialized view") => {
            "That statement changes only options. To add or rename a column, alter the view's table."
        }
        _ if message.to_lowercase().starts_with("order by is") => {
            "ORDER BY works within one partition, on its clustering columns. For another order, write a second table that has it."
        }
        _ => return refusal::for_message(message),
    };
    Some(advice.to_owned())
}
