//! The words that analysers find. They are a stored format.

use starling_catalog::schema::Schema;
use starling_format::{FormatVersion, record};
use xxhash_rust::xxh3::xxh3_64;

use crate::plan::support::Db;

const LANGUAGES: &str = "arabic armenian azerbaijani basque catalan czech danish dutch english esperanto estonian finnish french german \
    greek hindi hungarian indonesian irish italian lithuanian nepali norwegian persian polish portuguese romanian russian serbian sesotho \
    spanish swedish tamil turkish ukrainian yiddish";

const RELEASED: FormatVersion = FormatVersion::new(8).unwrap();

fn schema(option: &str) -> Schema {
    let index = format!("CREATE INDEX ON t (body) USING 'sai' WITH OPTIONS = {{'index_analyzer': '{option}'}}");
    Db::new(&["CREATE TABLE t (k int PRIMARY KEY, body text)", &index]).schema
}

/// The schema as this release reads it from a cluster of the previous release.
fn released_schema(option: &str) -> Schema {
    let mut schema = schema(option);
    assert_eq!(schema.feature_newer_than(RELEASED), Some("This analyzer"));
    assert_eq!(schema.use_first_analyzers().len(), 1);
    assert_eq!(schema.feature_newer_than(RELEASED), None);
    let read: Schema = record::decode(&record::encode(RELEASED, &schema).unwrap()).unwrap();
    record::decode(&record::encode(FormatVersion::NEWEST, &read).unwrap()).unwrap()
}

fn words_in(schema: &Schema, text: &str) -> String {
    let (analyzer, mut words) = (schema.keyspaces["ks"].tables["t"].indexes[0].word_analyzer().unwrap(), Vec::new());
    analyzer.for_each_word(text, |word| words.push(word.to_owned()));
    words.join("|")
}

fn words(option: &str, text: &str) -> String {
    words_in(&schema(option), text)
}

fn described(filters: &str) -> String {
    format!(r#"{{"tokenizer": "standard", "filters": [{filters}]}}"#)
}

#[test]
fn what_people_type_has_the_words_of_the_text() {
    let french = r#"{"name": "snowballPorter", "args": {"language": "French"}}"#;
    let stop = r#"{"name": "stop", "args": {"language": "fr"}}"#;
    let first = described(&format!(r#""lowercase", "elision", {stop}, "asciifolding", {french}"#));
    let last = described(&format!(r#""lowercase", {french}, "asciifolding""#));
    let polish =
        described(r#""lowercase", "asciifolding", {"name": "snowballporter", "args": {"language": "polish"}}"#);
    for (option, text, typed) in [
        ("french", "élève école hôpital cœur Noël français", "eleve ecole hopital coeur noel francais"),
        ("french", "Élèves, écoles, hôpitaux, mangées, premières", "eleve ecole hopital manger premier"),
        ("french", "C'est l’été qu'il préfère", "l'ete il prefere"),
        ("portuguese", "informação coração possível você pão", "informacao coracao possivel voce pao"),
        ("portuguese", "informações nações aviões possíveis", "informacao nacao aviao possivel"),
        ("spanish", "economía información canción comió precios", "economia informacion canciones comer precio"),
        ("italian", "l'università dell'arte e un'altra città", "universita arte altra citta"),
        ("catalan", "l'informació ciències", "informacio ciencia"),
        ("german", "Café Häuser Straße", "cafe haus strasse"),
        ("dutch", "coöperatie café", "cooperatie cafe"),
        ("english", "it is raining", "It’s raining"),
        ("english", "we are naïve, they will not stop, it can not rain", "we're naive, they won't stop, it can't rain"),
        ("standard", "I ❤\u{fe0f} tea🍵 👍🏽", "i ❤ tea 🍵👍"),
        (&first, "l'élève mangée", "eleves manger"),
        (&last, "élève mangée", "eleves mangee"),
        (&polish, "Łódź", "lodz"),
    ] {
        assert_eq!(words(option, typed), words(option, text), "{option}");
        assert!(!words(option, text).is_empty(), "{text}");
    }
    for (option, text, expected) in [
        ("standard", "🎉🎉 🇫🇷 👩\u{200d}🚀, € ®", "🎉|🎉|🇫🇷|👩\u{200d}🚀"),
        ("spanish", "año ano té te", "año|ano|te"),
        ("swedish", "får far", "får|far"),
    ] {
        assert_eq!(words(option, text), expected);
    }
}

#[test]
fn a_text_is_found_without_its_accents_and_prepositions() {
    for (option, text, typed) in [
        ("english", "Beyoncé's résumé clichés", "beyonce resume cliche"),
        ("spanish", "MARÍA nació en París, ESPAÑA; almace\u{301}n", "maria nacio paris españa almacen"),
        ("catalan", "notícia català", "noticia catala"),
        ("portuguese", "mãe português maçã Lisboa", "mae portugues maca até Lisboa"),
        ("french", "L’amitié des réfugiés, Paris", "amitie refugies à Paris"),
        ("german", "Geschenk Kinder", "Geschenk für Kinder fur"),
        ("italian", "parlerò", "parlero"),
    ] {
        let (schema, mut terms) = (schema(option), Vec::new());
        let analyzer = schema.keyspaces["ks"].tables["t"].indexes[0].word_analyzer().unwrap();
        analyzer.for_each_term(text, |term| terms.push(term.to_owned()));
        let sought = words_in(&schema, typed);
        assert!(sought.split('|').all(|word| terms.iter().any(|term| term == word)), "{sought} in {terms:?}");
    }
    assert_ne!(words("french", "CD"), words("french", "CDI"));
}

#[test]
fn a_word_that_resembles_a_stop_word_is_kept() {
    for (option, text, expected) in [
        ("italian", "Sara faro", "sar|far"),
        ("catalan", "mes", "mes"),
        ("german", "Uber über", "uber|uber"),
        ("spanish", "seria", "seri"),
        ("french", "fumes été ete", "fum|ete|ete"),
        // Both spellings are stop words.
        ("spanish", "él el", ""),
    ] {
        assert_eq!(words(option, text), expected, "{option}");
    }
}

#[test]
fn the_forms_of_a_word_match_each_other() {
    for (option, groups) in [
        ("spanish", "cambiar cambio, estudiar estudio, hablar hablaré hablaría, vivir viví, cafetería cafeteria"),
        ("portuguese", "mão mãos maos, cara caras, pão pães paes"),
        ("italian", "respiro respiri, libero libera, parlare parlerò, qualità qualita"),
        ("dutch", "officieel officiële officiele"),
        ("french", "étudier étudié etudie, sécurité securite, envoyé envoye"),
        ("catalan", "català catalana"),
    ] {
        let schema = schema(option);
        for group in groups.split(", ") {
            let terms = Vec::from_iter(group.split(' ').map(|form| words_in(&schema, form)));
            assert!(terms.iter().all(|term| !term.is_empty() && *term == terms[0]), "{group}: {terms:?}");
        }
    }
    assert_ne!(words("spanish", "serie"), words("spanish", "ser"));
}

#[test]
fn a_filter_of_version_2_needs_format_version_9() {
    let mut schema = schema(&described(r#""snowballporter""#));
    assert!(schema.use_first_analyzers().is_empty());
    assert_eq!(schema.feature_newer_than(RELEASED), Some("This analyzer"));
    let read: Schema = record::decode(&record::encode(FormatVersion::NEWEST, &schema).unwrap()).unwrap();
    assert_eq!(words_in(&read, "teas 🍵"), "tea|🍵");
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
fn the_output_of_a_version_never_changes() {
    let text = "The generously running organisations' skies; les chevaux de l'hôpital mangeaient; die größeren Häuser und Zeitungen; \
        los niños cantaban rápidamente; as nações falavam; gli amici parlavano; de huizen werden gebouwd; husene och flickorna; \
        taloissamme; házakban; kitaplarımızdan; městech; książkami; namuose; copiilor; mempermainkan; etxeetan; hundojn; \
        красивыми книгами и; українськими містами; градовима; ανθρώπων οδός; տներում; المكتبات والمدارس; کتاب‌ها; לערנען; लड़कियों; \
        வீடுகளில்; 東京タワー; ไทย; 1,000.5 a_b x@y.z 🙂";
    let all = |schema: fn(&str) -> Schema| -> String {
        let line = |option| format!("{option} {:016x}\n", xxh3_64(words_in(&schema(option), text).as_bytes()));
        LANGUAGES.split(' ').chain(["standard", "whitespace"]).map(line).collect()
    };
    assert_eq!(all(released_schema), include_str!("words-version-1.txt"));
    let path = format!("{}/tests/query/schema/words-version-2.txt", std::env::var("CARGO_MANIFEST_DIR").unwrap());
    assert_eq!(all(schema), std::fs::read_to_string(path).unwrap());
}
