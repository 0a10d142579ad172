//! The words that analysers find. They are a stored format.

use std::sync::Arc;

use starling_catalog::schema::WordAnalyzer;
use xxhash_rust::xxh3::xxh3_64;

use crate::plan::support::Db;

const LANGUAGES: &str = "arabic armenian azerbaijani basque catalan czech danish dutch english esperanto estonian finnish french german \
    greek hindi hungarian indonesian irish italian lithuanian nepali norwegian persian polish portuguese romanian russian serbian sesotho \
    spanish swedish tamil turkish ukrainian yiddish";

fn analyzer(option: &str) -> Arc<WordAnalyzer> {
    let index = format!("CREATE INDEX ON t (body) USING 'sai' WITH OPTIONS = {{'index_analyzer': '{option}'}}");
    let db = Db::new(&["CREATE TABLE t (k int PRIMARY KEY, body text)", &index]);
    db.schema.keyspaces["ks"].tables["t"].indexes[0].word_analyzer().unwrap().clone()
}

fn words(option: &str, text: &str) -> String {
    let mut words = Vec::new();
    analyzer(option).for_each_word(text, |word| words.push(word.to_owned()));
    words.join("|")
}

#[test]
fn analysers_split_and_reduce_words() {
    let porter = r#"{"tokenizer": {"name": "standard"}, "filters": [{"name": "porterstem"}]}"#;
    let folding = r#"{"tokenizer": {"name": "whitespace", "args": {}}, "filters": [{"name": "LowerCase"}, {"name": "asciifolding"}, {"name": "stop"}], "charFilters": []}"#;
    for (option, text, expected) in [
        ("STANDARD", "The Foxes' theta_2, 3.14 e-mail", "the|foxes|theta_2|3.14|e|mail"),
        ("standard", "Cafe\u{301} CAFÉ don’t", "café|café|don't"),
        ("standard", "東京 ... ", "東|京"),
        ("whitespace", " Two\twords, ", "Two|words,"),
        ("keyword", "Two words", "Two words"),
        ("keyword", "", ""),
        ("English", "The runner’s shoes are running", "runner|shoe|run"),
        ("german", "die Häuser", "haus"),
        ("russian", "и Книгами", "книг"),
        ("turkish", "IŞIK İZ", "ışık|iz"),
        ("azerbaijani", "QIZ qız", "qız|qız"),
        ("catalan", "L'home home", "hom|hom"),
        ("standard", "İstanbul", "istanbul"),
        ("greek", "πρὸς", ""),
        (porter, "Running ponies", "Run|poni"),
        (folding, "The Crème brûlée", "creme|brulee"),
    ] {
        assert_eq!(words(option, text), expected, "{option}");
    }
}

#[test]
fn long_words_stay_distinct_and_become_short() {
    let [first, second] = ["a", "b"].map(|last| words("english", &("é".repeat(500_000) + last)));
    assert!(first != second && first.len() <= 255);
}

/// If this fails, a crate has changed its output, and existing indexes would miss rows. See `ANALYZER_VERSION`.
#[test]
fn the_output_of_version_1_never_changes() {
    let text = "The generously running organisations' skies; les chevaux de l'hôpital mangeaient; die größeren Häuser und Zeitungen; \
        los niños cantaban rápidamente; as nações falavam; gli amici parlavano; de huizen werden gebouwd; husene och flickorna; \
        taloissamme; házakban; kitaplarımızdan; městech; książkami; namuose; copiilor; mempermainkan; etxeetan; hundojn; \
        красивыми книгами и; українськими містами; градовима; ανθρώπων οδός; տներում; المكتبات والمدارس; کتاب‌ها; לערנען; लड़कियों; \
        வீடுகளில்; 東京タワー; ไทย; 1,000.5 a_b x@y.z 🙂";
    let line = |option| format!("{option} {:016x}\n", xxh3_64(words(option, text).as_bytes()));
    let all: String = LANGUAGES.split(' ').chain(["standard", "whitespace"]).map(line).collect();
    assert_eq!(all, include_str!("words-version-1.txt"));
}
