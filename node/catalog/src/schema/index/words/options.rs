//! Reads a [`WordAnalyzer`] from the options of an SAI or SASI index.

use std::collections::{BTreeMap, BTreeSet};

use frostem::Algorithm;
use serde_json::Value;
use starling_cql_lite::protocol::error::CqlError;

use super::{PlainStemmer, Tokenizer, WordAnalyzer, WordFilter};
use crate::schema::error::{config, invalid};
use crate::schema::index::analyzer::lower_case;

/// The option of an SAI index that names or describes its analyser.
pub(in crate::schema::index) const ANALYZER_OPTION: &str = "index_analyzer";

/// Each word passes every filter, so their number is limited.
const FILTERS_MAX: usize = 16;

/// The name and the ISO 639-1 code of each language that has a stemmer.
const LANGUAGES: &str = "arabic ar, armenian hy, azerbaijani az, basque eu, catalan ca, czech cs, danish da, dutch nl, english en, \
    esperanto eo, estonian et, finnish fi, french fr, german de, greek el, hindi hi, hungarian hu, indonesian id, irish ga, \
    italian it, lithuanian lt, nepali ne, norwegian no, persian fa, polish pl, portuguese pt, romanian ro, russian ru, serbian sr, \
    sesotho st, spanish es, swedish sv, tamil ta, turkish tr, ukrainian uk, yiddish yi";

/// The same words as in Lucene, so that English queries match the same rows as in other search engines.
const ENGLISH_STOP_WORDS: &str = "a an and are as at be but by for if in into is it no not of on or such that the their then there these they this to was will with";

/// Stop words with accents that everyday queries contain. They are dropped in both spellings.
const FREQUENT_STOP_WORDS: &str = "à às até für während também también perché più è é";

/// The words that lose their vowel before an apostrophe.
const FRENCH_ELISIONS: &[&str] = &["c", "d", "j", "l", "m", "n", "qu", "s", "t", "jusqu", "lorsqu", "puisqu", "quoiqu"];
const ITALIAN_ELISIONS: &[&str] = &[
    "c", "d", "l", "m", "s", "t", "v", "un", "gl", "all", "coll", "dall", "dell", "nell", "pell", "sull", "agl",
    "dagl", "degl", "negl", "sugl", "quest", "quell",
];

#[derive(Clone, Copy)]
struct Language {
    code: &'static str,
    stemmer: Algorithm,
}

impl Language {
    fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
        LANGUAGES.split(", ").filter_map(|language| language.split_once(' '))
    }

    /// The language with this name or code, in lower case.
    fn named(wanted: &str) -> Option<Language> {
        let (name, code) = Language::all().find(|(name, code)| *name == wanted || *code == wanted)?;
        Some(Language { code, stemmer: Algorithm::from_name(name).ok()? })
    }

    /// The language that an option names, in any case.
    fn of_option(name: &str) -> Result<Language, String> {
        let languages = || Language::all().map(|(name, _)| name).collect::<Vec<_>>().join(", ");
        Language::named(&name.to_ascii_lowercase()).ok_or_else(languages)
    }

    /// The filters of the analyser with this language's name.
    fn filters(self, version: u8) -> Vec<WordFilter> {
        let apostrophes = self.apostrophes().filter(|filter| version > 1 || *filter == WordFilter::CatalanElision);
        let (mut stop_words, plain) = (self.stop_words(), PlainStemmer::of(self.stemmer).filter(|_| version > 1));
        // A stop word with accents is dropped only if it is also a stop word without them. Otherwise both spellings are kept, because
        // the plain spelling can be another word: Italian has `sarà` and `Sara`.
        if let (Some(WordFilter::Stop(words)), Some(stemmer)) = (&mut stop_words, &plain) {
            let is_frequent = |word: &&String| FREQUENT_STOP_WORDS.split(' ').any(|frequent| frequent == *word);
            let plain = words.iter().filter(is_frequent).map(|word| stemmer.without_accents(word));
            let all = BTreeSet::from_iter(words.iter().cloned().chain(plain));
            *words = all.iter().filter(|word| all.contains(&stemmer.without_accents(word))).cloned().collect();
        }
        let stem = plain.map_or(WordFilter::Stem(self.stemmer), WordFilter::PlainStem);
        [Some(self.lower_case()), apostrophes, stop_words, Some(stem)].into_iter().flatten().collect()
    }

    /// The filter for what an apostrophe attaches to a word.
    fn apostrophes(self) -> Option<WordFilter> {
        match self.code {
            "ca" => Some(WordFilter::CatalanElision),
            "en" => Some(WordFilter::Contraction),
            "fr" => Some(WordFilter::Elision(FRENCH_ELISIONS)),
            "it" => Some(WordFilter::Elision(ITALIAN_ELISIONS)),
            _ => None,
        }
    }

    fn lower_case(self) -> WordFilter {
        if matches!(self.code, "tr" | "az") { WordFilter::TurkishLowerCase } else { WordFilter::LowerCase }
    }

    /// `None` if there is no list for the language.
    fn stop_words(self) -> Option<WordFilter> {
        if self.code == "en" {
            Some(english_stop_words())
        } else {
            stop_words::lookup(self.code).map(|words| stop(words.iter().copied()))
        }
    }
}

fn english_stop_words() -> WordFilter {
    stop(ENGLISH_STOP_WORDS.split(' '))
}

fn stop(words: impl Iterator<Item = &'static str>) -> WordFilter {
    let mut words = Vec::from_iter(words.map(lower_case));
    words.sort_unstable();
    WordFilter::Stop(words)
}

fn tokenizer(name: &str) -> Option<Tokenizer> {
    match name {
        "standard" => Some(Tokenizer::Standard),
        "whitespace" => Some(Tokenizer::Whitespace),
        "keyword" => Some(Tokenizer::Keyword),
        _ => None,
    }
}

impl WordAnalyzer {
    /// The analyser for a value of the option `index_analyzer`: a name, or a description in JSON.
    pub(in crate::schema::index) fn of_sai(option: &str, version: u8) -> Result<WordAnalyzer, CqlError> {
        let name = option.trim().to_ascii_lowercase();
        if name.starts_with(['{', '[']) {
            return WordAnalyzer::described(option, version);
        }
        if let Some(tokenizer) = tokenizer(&name) {
            let filters = (tokenizer == Tokenizer::Standard).then_some(WordFilter::LowerCase);
            return Ok(WordAnalyzer { tokenizer, filters: filters.into_iter().collect(), version });
        }
        let language = Language::of_option(&name).map_err(|languages| {
            invalid(format!(
                "The analyzer '{option}' is not supported. Use standard, whitespace, keyword, or one of these languages: {languages}"
            ))
        })?;
        Ok(WordAnalyzer { tokenizer: Tokenizer::Standard, filters: language.filters(version), version })
    }

    fn described(json: &str, version: u8) -> Result<WordAnalyzer, CqlError> {
        let wrong = |why: &str| {
            invalid(format!(
                r#"The option {ANALYZER_OPTION} {why}. An example: {{"tokenizer": {{"name": "standard"}}, "filters": [{{"name": "lowercase"}}]}}"#
            ))
        };
        let parsed: Value =
            serde_json::from_str(json).map_err(|error| wrong(&format!("is not valid JSON ({error})")))?;
        let mut analyzer = WordAnalyzer { tokenizer: Tokenizer::Keyword, filters: Vec::new(), version };
        for (member, value) in
            parsed.as_object().filter(|members| !members.is_empty()).ok_or_else(|| wrong("needs an object"))?
        {
            match (member.as_str(), value.as_array()) {
                ("tokenizer", None) => {
                    let name = part_name(value, "tokenizer", None)?;
                    let unknown = || {
                        invalid(format!("The tokenizer '{name}' is not supported. Use standard, whitespace or keyword"))
                    };
                    analyzer.tokenizer = tokenizer(&name).ok_or_else(unknown)?;
                }
                ("filters", Some(filters)) if filters.len() > FILTERS_MAX => {
                    return Err(invalid(format!("An analyzer cannot have more than {FILTERS_MAX} filters")));
                }
                ("filters", Some(filters)) => analyzer.filters = described_filters(filters, version)?,
                ("charFilters", Some(filters)) => {
                    if let Some(first) = filters.first() {
                        return Err(invalid(format!(
                            "The character filter '{}' is not supported",
                            part_name(first, "character filter", None)?
                        )));
                    }
                }
                _ => return Err(wrong(&format!("cannot have this member '{member}'"))),
            }
        }
        Ok(analyzer)
    }

    /// SASI's StandardAnalyzer. As in Cassandra, it keeps the case unless an option says otherwise. It has only version 1.
    pub(in crate::schema::index) fn of_sasi(options: &BTreeMap<String, String>) -> Result<WordAnalyzer, CqlError> {
        let is_set = |name: &str| {
            options.get(&format!("tokenization_{name}")).is_some_and(|text| text.eq_ignore_ascii_case("true"))
        };
        let locale = options.get("tokenization_locale").map_or("en", String::as_str);
        let language = Language::named(&locale.split(['_', '-']).next().unwrap_or_default().to_ascii_lowercase());
        let lacks = |what: &str| config(format!("StandardAnalyzer has no {what} for the locale '{locale}'"));
        let mut filters = Vec::new();
        match (is_set("normalize_lowercase"), is_set("normalize_uppercase")) {
            (true, true) => {
                return Err(config(
                    "Options to normalize terms cannot be both uppercase and lowercase at the same time",
                ));
            }
            (false, false) => {}
            _ => filters.push(language.map_or(WordFilter::LowerCase, Language::lower_case)),
        }
        if is_set("skip_stop_words") {
            filters.push(language.and_then(Language::stop_words).ok_or_else(|| lacks("stop words"))?);
        }
        if is_set("enable_stemming") {
            filters.push(WordFilter::Stem(language.ok_or_else(|| lacks("stemmer"))?.stemmer));
        }
        Ok(WordAnalyzer { tokenizer: Tokenizer::Standard, filters, version: 1 })
    }
}

/// The name of a tokenizer or filter, in lower case. `argument` is the only argument that it may have.
fn part_name(part: &Value, kind: &str, argument: Option<&str>) -> Result<String, CqlError> {
    let name = part.as_str().or_else(|| part.get("name")?.as_str());
    let name = name.ok_or_else(|| invalid(format!("A {kind} in the option {ANALYZER_OPTION} needs a name")))?;
    let is_known = |(member, value): &(&String, &Value)| {
        let mut arguments = value.as_object().into_iter().flatten();
        *member == "name"
            || *member == "args" && value.is_object() && arguments.all(|(own, _)| Some(own.as_str()) == argument)
    };
    match part.as_object().into_iter().flatten().find(|member| !is_known(member)) {
        Some((member, _)) => Err(invalid(format!("The {kind} '{name}' is not supported with '{member}'"))),
        None => Ok(name.to_ascii_lowercase()),
    }
}

fn described_filters(described: &[Value], version: u8) -> Result<Vec<WordFilter>, CqlError> {
    let mut filters = described.iter().map(|one| filter(one, version)).collect::<Result<Vec<_>, _>>()?;
    // With a plain stemmer, folding first would hide the endings, and folding last would give two spellings different stems.
    if filters.contains(&WordFilter::AsciiFolding) {
        for filter in &mut filters {
            if let WordFilter::Stem(algorithm) = *filter
                && let Some(stemmer) = PlainStemmer::of(algorithm)
            {
                *filter = WordFilter::PlainStem(stemmer);
            }
        }
    }
    Ok(filters)
}

/// The filters have Lucene's names. Version 1 has no languages.
fn filter(described: &Value, version: u8) -> Result<WordFilter, CqlError> {
    let name = part_name(described, "filter", (version > 1).then_some("language"))?;
    let given = described.pointer("/args/language");
    let language = |default: &str| {
        let text = given.map_or(default, |given| given.as_str().unwrap_or_default());
        Language::of_option(text)
            .map_err(|languages| invalid(format!("The filter '{name}' needs one of these languages: {languages}")))
    };
    let lacks = || invalid(format!("The filter '{name}' is not supported for this language"));
    match name.as_str() {
        "asciifolding" | "porterstem" if given.is_some() => {
            Err(invalid(format!("The filter '{name}' takes no language")))
        }
        "lowercase" => Ok(language("english")?.lower_case()),
        "asciifolding" => Ok(WordFilter::AsciiFolding),
        "stop" => language("english")?.stop_words().ok_or_else(lacks),
        "porterstem" => Ok(WordFilter::Stem(Algorithm::Porter)),
        "snowballporter" if version > 1 => Ok(WordFilter::Stem(language("english")?.stemmer)),
        "elision" if version > 1 => language("french")?.apostrophes().ok_or_else(lacks),
        _ => Err(invalid(format!(
            r#"The filter '{name}' is not supported. Use lowercase, asciifolding, elision, stop, porterstem, or a stemmer such as {{"name": "snowballporter", "args": {{"language": "french"}}}}"#
        ))),
    }
}
