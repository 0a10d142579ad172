//! CREATE INDEX and DROP INDEX. Cassandra 5.0 gave the expected answers, except for SASI, the limits and the graph options.

use std::sync::Arc;

use starling_catalog::auth::Grants;
use starling_catalog::auth::needed::check_schema_change;
use starling_catalog::schema::{
    Analyzer, ChangeTarget, ChangeType, Index, IndexClass, SasiMode, Schema, SchemaDelta, Table,
};
use starling_format::{FormatVersion, codec};
use starling_storage::index::Similarity;

use super::roles;
use super::session::{CONFIG, INVALID, SYNTAX, Session, UNAUTHORIZED, assert_refused, parse};

const TABLE: &str = "CREATE TABLE t (p int, q text, c int, d text, s int static, v int, w text, \"Odd x\" text, du duration, \
    md map<int, duration>, l list<text>, st set<text>, m map<text, text>, fl frozen<list<int>>, ve vector<float, 3>, \
    v1 vector<float, 1>, vi vector<int, 3>, b blob, u pair, fu frozen<pair>, PRIMARY KEY ((p, q), c, d))";

/// Writes out the abbreviations for class names.
fn expand(cql: &str) -> String {
    cql.replace("$SASI", "USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS =")
        .replace("$SAI", "USING 'sai' WITH OPTIONS =")
        .replace("$ANALYZER", "'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer")
}

fn session() -> Session {
    let mut session = Session::new();
    session.run("CREATE TYPE pair (a int, b int)");
    session.run(TABLE);
    session.run("CREATE TABLE one (p int PRIMARY KEY, v int)");
    session
}

fn names(table: &Table) -> Vec<&str> {
    table.indexes.iter().map(|index| index.name.as_str()).collect()
}

#[test]
fn indexes_that_answer_different_queries_share_a_column_from_format_version_9_on() {
    let [exact, folded, text] =
        ["USING 'sai'", "$SAI {'case_sensitive': 'false'}", "$SAI {'index_analyzer': 'english'}"];
    let apart = "$SAI {'case_sensitive': 'false', 'equals_behaviour_when_analyzed': 'UNSUPPORTED'}";
    let create = |rest: &str| expand(&format!("CREATE INDEX ON t (w) {rest}"));
    for (first, second, warns) in
        [(text, exact, true), (exact, text, false), (folded, text, false), (apart, exact, false)]
    {
        let mut session = session();
        assert_eq!(session.run(&create(first)).warnings.len(), usize::from(warns), "{first}");
        assert!(session.run(&create(second)).warnings.is_empty(), "{second}");
        session.schema.use_first_analyzers();
        for version in [7, 8] {
            assert!(session.schema.feature_newer_than(FormatVersion::new(version).unwrap()).is_some(), "{second}");
        }
    }
    for (first, second) in [(exact, folded), (apart, folded), (text, "$SAI {'index_analyzer': 'standard'}")] {
        let mut session = session();
        session.run(&create(first));
        assert_refused(&mut session, &create(second), INVALID, "more than one storage-attached index");
    }
}

/// Indexes of every class, column kind and target, as DESCRIBE writes them.
const INDEXES: [&str; 10] = [
    "CREATE INDEX a ON ks.t (values(l));",
    "CREATE INDEX \"B\" ON ks.t (\"Odd x\");",
    "CREATE INDEX c ON ks.t (keys(m));",
    "CREATE INDEX d ON ks.t (full(fl));",
    "CREATE INDEX e ON ks.t (fu);",
    "CREATE CUSTOM INDEX f ON ks.t (entries(m)) USING 'StorageAttachedIndex';",
    "CREATE CUSTOM INDEX g ON ks.t (q) USING 'org.apache.cassandra.index.sai.StorageAttachedIndex';",
    "CREATE CUSTOM INDEX h ON ks.t (w) USING 'SAI' WITH OPTIONS = {'ascii': 'TRUE', 'case_sensitive': 'false'};",
    "CREATE CUSTOM INDEX i ON ks.t (ve) USING 'sai' WITH OPTIONS = {'similarity_function': 'Dot_product'};",
    "CREATE CUSTOM INDEX j ON ks.t (d) USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'mode': 'CONTAINS'};",
];

#[test]
fn every_change_updates_the_table_and_reaches_other_nodes() {
    let mut session = session();
    for cql in INDEXES.iter().chain(&["DROP INDEX ks.h", "DROP INDEX \"B\"", INDEXES[7]]) {
        let before = session.schema.clone();
        let outcome = session.run(cql);
        let change = outcome.change().unwrap();
        assert_eq!((change.change_type, change.target), (ChangeType::Updated, ChangeTarget::Table), "{cql}");
        assert_eq!(change.name.as_deref(), Some("t"));
        assert_ne!(before.fingerprint(), session.schema.fingerprint(), "{cql}");
        let delta = codec::encode(&SchemaDelta::between(&before, &session.schema)).unwrap();
        assert_eq!(codec::decode::<SchemaDelta>(&delta).unwrap().apply(&before).unwrap(), session.schema, "{cql}");
        assert_eq!(codec::decode::<Schema>(&codec::encode(&session.schema).unwrap()).unwrap(), session.schema);
    }
}

#[test]
fn indexes_need_format_version_6() {
    let mut session = Session::new();
    session.run("CREATE TABLE one (p int PRIMARY KEY, v int)");
    session.run("CREATE INDEX ON one (v)");
    assert_eq!(session.schema.feature_newer_than(FormatVersion::new(5).unwrap()), Some("Indexes"));
    assert_eq!(session.schema.feature_newer_than(FormatVersion::NEWEST), None);
}

#[test]
fn the_id_of_a_dropped_index_is_not_used_again() {
    let mut session = session();
    session.run("CREATE INDEX x ON one (v)");
    let (with_first, first) = (session.schema.clone(), session.table("one").indexes[0].id);
    session.run("DROP INDEX x");
    let comeback = SchemaDelta::between(&session.schema, &with_first).apply(&session.schema);
    assert!(comeback.unwrap_err().contains("used before"));
    session.run("CREATE INDEX x ON one (v)");
    assert!(session.table("one").indexes[0].id > first);
}

#[test]
fn describe_gives_the_statements_back() {
    let mut session = session();
    INDEXES.iter().rev().for_each(|cql| drop(session.run(cql)));
    let statements = |cql| session.describe(cql).unwrap().into_iter().map(|row| row[3].clone()).collect::<Vec<_>>();
    assert_eq!(statements("DESCRIBE TABLE t")[1..], INDEXES);
    assert_eq!(statements("DESCRIBE t")[1..], INDEXES);
    assert_eq!(statements("DESCRIBE KEYSPACE ks")[4..], INDEXES);
    for cql in ["DESCRIBE INDEX \"B\"", "DESCRIBE ks.\"B\"", "DESCRIBE \"B\" WITH INTERNALS"] {
        assert_eq!(session.describe(cql).unwrap(), [["ks", "index", "\"B\"", INDEXES[1]]]);
    }
    for cql in ["DESCRIBE INDEX t", "DESCRIBE TABLE a", "DESCRIBE nope"] {
        assert_eq!(session.describe(cql).unwrap_err().code(), INVALID, "{cql}");
    }
}

#[test]
fn default_names_are_unique_in_the_keyspace() {
    let mut session = session();
    session.run("CREATE INDEX t_m_idx_1 ON one (v)");
    for target in ["keys(m)", "m", "entries(m)", "\"Odd x\""] {
        session.run(&format!("CREATE INDEX ON t ({target}) USING 'legacy_local_table'"));
    }
    assert_eq!(names(session.table("t")), ["t_Oddx_idx", "t_m_idx", "t_m_idx_2", "t_m_idx_3"]);
    assert!(session.table("t").indexes.iter().all(|index| index.class == IndexClass::Legacy));
}

#[test]
fn duplicates_are_refused_or_skipped() {
    let mut session = session();
    session.run("CREATE INDEX ON t (v)");
    session.run("CREATE INDEX ON t (v) USING 'sai'");
    for (rest, message) in [
        ("ON t (v)", "Index t_v_idx_2 is a duplicate of existing index t_v_idx"),
        ("x ON t (v) USING 'sai'", "Index x is a duplicate of existing index t_v_idx_1"),
        ("t_v_idx ON one (nope)", "Index 't_v_idx' already exists"),
    ] {
        assert_refused(&mut session, &format!("CREATE INDEX {rest}"), INVALID, message);
        assert!(session.run(&format!("CREATE INDEX IF NOT EXISTS {rest}")).change().is_none());
    }
    let second = "CREATE INDEX IF NOT EXISTS ON t (v) USING 'StorageAttachedIndex'";
    assert_refused(&mut session, second, INVALID, "more than one storage-attached index on the same column: v");
    assert_refused(&mut session, "DROP INDEX x", INVALID, "Index 'ks.x' doesn't exist");
    assert_refused(&mut session, "DROP INDEX IF EXISTS system.x", INVALID, "not user-modifiable");
    assert!(session.run("DROP INDEX IF EXISTS nope.x").change().is_none());
}

#[test]
fn wrong_targets_are_refused() {
    let mut session = session();
    session.run("CREATE TABLE counts (p int, c int, v counter, PRIMARY KEY (p, c))");
    session.run("CREATE TABLE dense (p int, c int, v int, PRIMARY KEY (p, c)) WITH COMPACT STORAGE");
    for (target, message) in [
        ("nope.t (v)", "Keyspace 'nope' doesn't exist"),
        ("nope (v)", "Table 'nope' doesn't exist"),
        ("t (nope)", "Undefined column name nope in table ks.t"),
        ("t ()", "without specifying a target column"),
        ("t (v, w)", "Only CUSTOM indexes support multiple columns"),
        ("t (v, w) USING 'sai'", "multiple columns"),
        ("one (p)", "the only partition key column p"),
        ("counts (c)", "counter tables"),
        ("dense (c)", "PRIMARY KEY columns in COMPACT STORAGE"),
        ("dense (v)", "compact value column"),
        ("t (du)", "duration columns"),
        ("t (keys(md))", "collections containing durations"),
        ("t (fl)", "Cannot create values() index on frozen column fl"),
        ("t (full(l))", "only be created on frozen collections"),
        ("t (full(fu))", "only be created on frozen collections"),
        ("t (values(v))", "Non-collection columns only support simple indexes"),
        ("t (entries(st))", "entries of column st with non-map type"),
        ("t (u)", "non-frozen UDT column u"),
        ("t (b) USING 'sai'", "Unsupported type: blob"),
        ("t (vi) USING 'sai'", "float elements"),
        ("t (v1) USING 'sai'", "single-dimension"),
    ] {
        assert_refused(&mut session, &format!("CREATE INDEX IF NOT EXISTS ON {target}"), INVALID, message);
    }
    assert_refused(&mut session, "CREATE INDEX ON system.local (rack)", UNAUTHORIZED, "not user-modifiable");
    assert_refused(&mut session, "CREATE INDEX \"a b\" ON t (v)", CONFIG, "Illegal index name a b");
    assert_refused(&mut session, "CREATE CUSTOM INDEX ON t (v)", CONFIG, "Unable to find custom indexer class");
}

#[test]
fn wrong_options_are_refused() {
    let mut session = session();
    for (rest, code, message) in [
        ("(v) USING 'SASIIndex'", CONFIG, "Unable to find custom indexer class 'SASIIndex'"),
        ("(v) WITH OPTIONS = {}", INVALID, "non-CUSTOM index"),
        ("(v) WITH foo = 1", SYNTAX, "Unknown property 'foo'"),
        ("(v) $SAI 1", SYNTAX, "should be a map"),
        ("(v) $SAI {'target': 'w'}", INVALID, "Cannot specify target"),
        ("(w) $SAI {'query_analyzer': 'standard'}", CONFIG, "[query_analyzer] are not understood"),
        ("(w) $SAI {'index_analyzer': 'klingon'}", INVALID, "The analyzer 'klingon' is not supported"),
        ("(w) $SAI {'index_analyzer': 'standard', 'ascii': 'true'}", INVALID, "cannot be combined"),
        ("(v) $SAI {'index_analyzer': 'standard'}", INVALID, "CQL type int cannot be analyzed"),
        ("(d) $SAI {'index_analyzer': 'standard'}", INVALID, "not supported on primary key columns"),
        ("(w) $SAI {'equals_behaviour_when_analyzed': 'match'}", INVALID, "needs an index with an analyzer"),
        ("(w) $SAI {'ascii': 'true', 'equals_behaviour_when_analyzed': 'no'}", INVALID, "'match' or 'unsupported'"),
        ("(l) $SAI {'ascii': 'true', 'equals_behaviour_when_analyzed': 'unsupported'}", INVALID, "for a collection"),
        (
            r#"(w) $SAI {'index_analyzer': '{"filters": [{"name": "stop", "args": {"language": 1}}]}'}"#,
            INVALID,
            "french",
        ),
        (
            r#"(w) $SAI {'index_analyzer': '{"filters": [{"name": "stop", "args": {"language": "pl"}}]}'}"#,
            INVALID,
            "for this",
        ),
        ("(w) $SAI {'index_analyzer': '{'}", INVALID, "is not valid JSON"),
        (r#"(w) $SAI {'index_analyzer': '{"tokenizer": {"name": "ngram"}}'}"#, INVALID, "The tokenizer 'ngram'"),
        (r#"(w) $SAI {'index_analyzer': '{"filters": [{"name": "synonym"}]}'}"#, INVALID, "The filter 'synonym'"),
        (r#"(w) $SAI {'index_analyzer': '{"filters": [{"name": "stop", "args": {"a": 1}}]}'}"#, INVALID, "with 'args'"),
        (r#"(w) $SAI {'index_analyzer': '{"charFilters": [{"name": "htmlstrip"}]}'}"#, INVALID, "'htmlstrip'"),
        ("(v) $SAI {'normalize': 'false'}", INVALID, "CQL type int cannot be analyzed"),
        ("(entries(m)) $SAI {'ascii': 'true'}", INVALID, "cannot be analyzed"),
        ("(d) $SAI {'ascii': 'true'}", INVALID, "not supported on primary key columns"),
        ("(w) $SAI {'ascii': 'yes'}", INVALID, "Illegal value for boolean option 'ascii': yes"),
        ("(w) $SAI {'similarity_function': 'cosine'}", INVALID, "cannot have vector options"),
        ("(ve) $SAI {'similarity_function': 'x'}", INVALID, "Similarity function X"),
        ("(ve) $SAI {'maximum_node_connections': 513}", INVALID, "from 1 to 512"),
        ("(ve) $SAI {'construction_beam_width': 0}", INVALID, "from 1 to 3200"),
        ("(ve) $SAI {'optimize_for': 'x'}", INVALID, "optimize_for 'X'"),
        ("(l) $SASI {}", CONFIG, "complex columns"),
        ("(q) $SASI {}", CONFIG, "partition key columns"),
        ("(w) $SASI {'mode': 'SPARSE'}", CONFIG, "non-literal columns"),
        ("(w) $SASI {'mode': 'SUFFIX'}", CONFIG, "Incorrect index mode"),
        (
            "(w) $SASI {'analyzed': 'true', 'tokenization_enable_stemming': 'true', 'tokenization_locale': 'ja'}",
            CONFIG,
            "no stemmer",
        ),
        ("(w) $SASI {'analyzer_class': 'Mine'}", CONFIG, "Invalid analyzer class option specified [Mine]"),
        ("(v) $SASI {$ANALYZER.NonTokenizingAnalyzer'}", CONFIG, "does not support type int"),
        ("(w) $SASI {$ANALYZER.DelimiterAnalyzer', 'delimiter': 'ab'}", CONFIG, "single character"),
    ] {
        assert_refused(&mut session, &expand(&format!("CREATE INDEX ON t {rest}")), code, message);
    }
}

fn index(rest: &str) -> Arc<Index> {
    let mut session = session();
    session.run(&expand(&format!("CREATE CUSTOM INDEX ON t {rest}")));
    session.table("t").indexes[0].clone()
}

#[test]
fn options_select_the_analyzer_the_mode_and_the_similarity() {
    let caseless = Analyzer { ignores_case: true, ..Analyzer::default() };
    assert_eq!(index("(w) $SAI {'case_sensitive': false}").analyzer(), Some(&caseless));
    assert_eq!(index("(w) $SAI {'case_sensitive': true}").analyzer(), None);
    for option in ["'case_sensitive': 'false'", "'normalize_uppercase': 'true'"] {
        assert_eq!(
            index(&format!("(w) $SASI {{$ANALYZER.NonTokenizingAnalyzer', {option}}}")).analyzer(),
            Some(&caseless)
        );
    }
    assert_eq!(index("(w) $SASI {$ANALYZER.DelimiterAnalyzer', 'analyzed': 'false'}").analyzer(), None);
    let zipkin =
        index("(w) $SASI {'mode': 'PREFIX', 'analyzed': 'true', $ANALYZER.DelimiterAnalyzer', 'delimiter': '░'}");
    assert_eq!(zipkin.analyzer().unwrap().tokens("░error░http.path=/A░"), ["error", "http.path=/A"]);
    assert_eq!(zipkin.mode(), Some(SasiMode::Prefix));
    assert_eq!(index("(v) $SASI {'mode': 'sparse'}").mode(), Some(SasiMode::Sparse));
    assert_eq!(index("(ve) $SAI {'maximum_node_connections': 32}").similarity(), Some(Similarity::Cosine));
    assert_eq!(index("(v1) $SAI {'similarity_function': 'euclidean'}").similarity(), Some(Similarity::Euclidean));
    assert_eq!(index("(v) $SAI {}").similarity(), None);
}

#[test]
fn an_index_pins_its_column() {
    let mut session = session();
    for target in ["v", "c", "fu"] {
        session.run(&format!("CREATE INDEX ON t ({target})"));
    }
    let changes = [
        ("ALTER TABLE t DROP v", "t_v_idx"),
        ("ALTER TABLE t RENAME c TO z", "t_c_idx"),
        ("ALTER TYPE pair ADD z duration", "t_fu_idx"),
    ];
    for cql in ["ALTER TABLE t DROP w", "ALTER TABLE t RENAME d TO e", "ALTER TYPE pair ADD c text", "TRUNCATE t"] {
        session.run(cql);
    }
    for (cql, name) in changes {
        assert_refused(&mut session, cql, INVALID, name);
        session.run(&format!("DROP INDEX {name}"));
        session.run(cql);
    }
}

#[test]
fn a_table_has_at_most_64_indexes() {
    let mut session = session();
    for number in 0..64 {
        session.run(&format!("ALTER TABLE one ADD c{number} int"));
        session.run(&format!("CREATE INDEX ON one (c{number})"));
    }
    assert_refused(&mut session, "CREATE INDEX ON one (v)", INVALID, "cannot have more than 64 indexes");
}

#[test]
fn a_restored_table_gets_new_index_ids_and_free_names() {
    let mut session = session();
    session.run("CREATE INDEX kept ON t (v)");
    session.run("CREATE INDEX taken ON t (w)");
    let mut restored = session.table("t").clone();
    session.run("DROP TABLE t");
    session.run("CREATE INDEX taken ON one (v)");
    let (first, mut next_id) = (session.schema.next_table_id, session.schema.next_table_id);
    restored.renew_indexes(session.schema.keyspace("ks").unwrap(), "t", &mut next_id).unwrap();
    assert_eq!(names(&restored), ["kept", "taken_1"]);
    assert_eq!([restored.indexes[0].id.0, restored.indexes[1].id.0, next_id], [first, first + 1, first + 2]);
}

#[test]
fn index_changes_need_the_permission_to_alter_the_table() {
    let mut session = session();
    session.run("CREATE INDEX x ON t (v)");
    let mut roles = roles::roles();
    roles::run_in(&session.schema, &mut roles, "CREATE ROLE dev").unwrap();
    for (table, expected) in [("one", Err(UNAUTHORIZED)), ("t", Ok(()))] {
        roles::run_in(&session.schema, &mut roles, &format!("GRANT ALTER ON ks.{table} TO dev")).unwrap();
        for cql in ["DROP INDEX x", "DROP INDEX IF EXISTS ks.x", "CREATE INDEX ON t (w)"] {
            let checked =
                check_schema_change(&Grants::of(&roles, "dev").unwrap(), &session.schema, &parse(cql), Some("ks"));
            assert_eq!(checked.map_err(|error| error.code()), expected, "{cql}");
        }
    }
}
