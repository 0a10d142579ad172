//! Asks the parser what may follow the beginning of a statement.

use starling_cql_lite::lexer::keyword::is_reserved;
use starling_cql_lite::parser::syntax_error;

/// Keywords, and phrases whose words the parser only accepts together.
const KEYWORDS: &str = "ADD, ALL KEYSPACES, ALL PERMISSIONS, ALL ROLES, ALLOW FILTERING, ALTER, ANALYZE, AND, ANN OF, APPLY BATCH, AS, ASC, \
    ATTACH, AUTHORIZE, BATCH, BEGIN, BETWEEN, BM25 OF, BY, CHECK, CLUSTER, CLUSTERING ORDER BY, COMMIT TRANSACTION, CONTAINS, COUNTER, CREATE, CUSTOM INDEX, \
    DEFAULT, DELETE, DESC, DESCRIBE, DETACH, DISTINCT, DROP, END IF, EXISTS, EXPLAIN, FALSE, FILTERING, FROM, GRANT, GROUP BY, IF, IN, INDEX, INSERT, \
    INTERNALS, INTO, IS NOT NULL, JSON, KEY, KEYSPACE, KEYSPACES, LET, LIKE, LIMIT, LIST, LOGIN, MASKED WITH, MATERIALIZED VIEW, \
    MODIFY, NOT, NULL, OF, ON, \
    OPTIONS, ORDER BY, PASSWORD, PER PARTITION LIMIT, PERMISSIONS, PRIMARY KEY, RENAME, REVOKE, ROLE, ROLES, SCHEMA, SELECT, \
    SERVICE LEVEL, SERVICE LEVELS, SET, STATIC, SUPERUSER, TABLE, TABLES, THEN, TIMESTAMP, TO, TRANSACTION, TRUE, TRUNCATE, TTL, TYPE, TYPES, UNLOGGED, UNSET, UPDATE, USE, \
    USER, USERS, USING, VALUES, VIEW, WHERE, WITH";

/// Keywords that are also valid names, each with the word after which it is worth offering.
const AMBIGUOUS: &[(&str, &[&str])] = &[
    ("select", &["DISTINCT", "JSON"]),
    ("if", &["EXISTS"]),
    ("contains", &["KEY"]),
    ("with", &["CLUSTERING ORDER BY"]),
    ("describe", DESCRIBED),
    ("desc", DESCRIBED),
];
const DESCRIBED: &[&str] = &["CLUSTER", "KEYSPACES", "TABLES", "TYPE", "TYPES"];

/// The names of the built-in types, separated by spaces.
pub const TYPES: &str = "ascii bigint blob boolean counter date decimal double duration float frozen< inet int list< map< \
    set< smallint text time timestamp timeuuid tinyint tuple< uuid varint vector<";

/// The most common functions, separated by spaces.
pub const FUNCTIONS: &str = "avg( cast( count( current_date( current_timestamp( from_json( max( min( now( \
    score( similarity_cosine( sum( to_date( to_json( to_timestamp( token( ttl( uuid( writetime(";

/// The most common options of tables, separated by spaces.
pub const TABLE_OPTIONS: &str = "cdc comment compaction compression default_time_to_live gc_grace_seconds per_partition_rate_limit read_repair speculative_retry transactional_mode";

/// A name that is no keyword.
const ANY_NAME: &str = "zzzz";

/// All keywords and fixed phrases.
pub fn all_keywords() -> impl Iterator<Item = &'static str> {
    KEYWORDS.split(", ")
}

/// The beginning of a statement.
pub struct Beginning<'a>(pub &'a str);

impl Beginning<'_> {
    /// Whether the parser finds no mistake before the end of the text if this follows.
    pub fn accepts(&self, next: &str) -> bool {
        let text = format!("{} {next}\n", self.0);
        syntax_error(&text).is_none_or(|error| error.line as usize > text.matches('\n').count())
    }

    /// Whether a name can follow.
    pub fn accepts_name(&self) -> bool {
        self.accepts(ANY_NAME)
    }

    /// Whether a type can follow.
    pub fn accepts_type(&self) -> bool {
        self.accepts("map<int, int>") && !self.accepts(&format!("{ANY_NAME}<int, int>"))
    }

    /// Whether the name of a column can follow.
    pub fn accepts_column(&self) -> bool {
        ["=", ",", "FROM"].iter().any(|next| self.accepts(&format!("{ANY_NAME} {next}")))
    }

    /// Whether a call of a function can follow.
    pub fn accepts_function(&self) -> bool {
        self.accepts(&format!("{ANY_NAME}(1)"))
    }

    /// The keywords that can follow. `previous` is the last word of the beginning.
    pub fn keywords(&self, previous: &str) -> Vec<&'static str> {
        let could_be_name = self.accepts_name();
        let is_offered = |keyword: &str| {
            let first = keyword.split(' ').next().unwrap_or(keyword).to_ascii_lowercase();
            let is_known =
                |(word, known): &(&str, &[&str])| previous.eq_ignore_ascii_case(word) && known.contains(&keyword);
            !could_be_name || is_reserved(&first) || AMBIGUOUS.iter().any(is_known)
        };
        // The parser accepts IS NOT NULL in every WHERE clause, but the server only in the definition of a view.
        let is_create = self.0.trim_start().get(..6).is_some_and(|word| word.eq_ignore_ascii_case("create"));
        let allowed = all_keywords().filter(|keyword| is_create || *keyword != "IS NOT NULL");
        allowed.filter(|keyword| is_offered(keyword) && self.accepts(keyword)).collect()
    }
}
