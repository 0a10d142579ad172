//! Reads a [`WordAnalyzer`] from the options of an SAI or SASI index.

use std::collections::BTreeMap;

use frostem::Algorithm;
use serde_json::Value;
use starling_cql_lite::protocol::error::CqlError;

use super::{Tokenizer, WordAnalyzer, WordFilter};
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
    pub(in crate::schema::index) fn of_sai(option: &str) -> Result<WordAnalyzer, CqlError> {
        let name = option.trim().to_ascii_lowercase();
        if name.starts_with(['{', '[']) {
            return WordAnalyzer::described(option);
        }
        if let Some(tokenizer) = tokenizer(&name) {
            let filters = (tokenizer == Tokenizer::Standard).then_some(WordFilter::LowerCase);
            return Ok(WordAnalyzer { tokenizer, filters: filters.into_iter().collect() });
        }
        let Some(language) = Language::named(&name) else {
            let languages = Language::all().map(|(name, _)| name).collect::<Vec<_>>().join(", ");
            return Err(invalid(format!(
                "The analyzer '{option}' is not supported. Use standard, whitespace, keyword, or one of these languages: {languages}"
            )));
        };
        let elision = (language.code == "ca").then_some(WordFilter::CatalanElision);
        let filters =
            [Some(language.lower_case()), elision, language.stop_words(), Some(WordFilter::Stem(language.stemmer))];
        Ok(WordAnalyzer { tokenizer: Tokenizer::Standard, filters: filters.into_iter().flatten().collect() })
    }

    fn described(json: &str) -> Result<WordAnalyzer, CqlError> {
        let wrong = |why: &str| {
            invalid(format!(
                r#"The option {ANALYZER_OPTION} {why}. An example: {{"tokenizer": {{"name": "standard"}}, "filters": [{{"name": "lowercase"}}]}}"#
            ))
        };
        let parsed: Value =
            serde_json::from_str(json).map_err(|error| wrong(&format!("is not valid JSON ({error})")))?;
        let mut analyzer = WordAnalyzer { tokenizer: Tokenizer::Keyword, filters: Vec::new() };
        for (member, value) in
            parsed.as_object().filter(|members| !members.is_empty()).ok_or_else(|| wrong("needs an object"))?
        {
            match (member.as_str(), value.as_array()) {
                ("tokenizer", None) => {
                    let name = part_name(value, "tokenizer")?;
                    let unknown = || {
                        invalid(format!("The tokenizer '{name}' is not supported. Use standard, whitespace or keyword"))
                    };
                    analyzer.tokenizer = tokenizer(&name).ok_or_else(unknown)?;
                }
                ("filters", Some(filters)) if filters.len() > FILTERS_MAX => {
                    return Err(invalid(format!("An analyzer cannot have more than {FILTERS_MAX} filters")));
                }
                ("filters", Some(filters)) => {
                    analyzer.filters = filters.iter().map(filter).collect::<Result<_, _>>()?
                }
                ("charFilters", Some(filters)) => {
                    if let Some(first) = filters.first() {
                        return Err(invalid(format!(
                            "The character filter '{}' is not supported",
                            part_name(first, "character filter")?
                        )));
                    }
                }
                _ => return Err(wrong(&format!("cannot have this member '{member}'"))),
            }
        }
        Ok(analyzer)
    }

    /// SASI's StandardAnalyzer. As in Cassandra, it keeps the case unless an option says otherwise.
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
        Ok(WordAnalyzer { tokenizer: Tokenizer::Standard, filters })
    }
}

/// The name of a tokenizer or filter, in lower case. None of them takes arguments.
fn part_name(part: &Value, kind: &str) -> Result<String, CqlError> {
    let name = part.as_str().or_else(|| part.get("name")?.as_str());
    let name = name.ok_or_else(|| invalid(format!("A {kind} in the option {ANALYZER_OPTION} needs a name")))?;
    let is_known = |(member, value): &(&String, &Value)| {
        *member == "name" || *member == "args" && value.as_object().is_some_and(|arguments| arguments.is_empty())
    };
    match part.as_object().into_iter().flatten().find(|member| !is_known(member)) {
        Some((member, _)) => Err(invalid(format!("The {kind} '{name}' is not supported with '{member}'"))),
        None => Ok(name.to_ascii_lowercase()),
    }
}

fn filter(described: &Value) -> Result<WordFilter, CqlError> {
    match part_name(described, "filter")?.as_str() {
        "lowercase" => Ok(WordFilter::LowerCase),
        "asciifolding" => Ok(WordFilter::AsciiFolding),
        "stop" => Ok(english_stop_words()),
        "porterstem" => Ok(WordFilter::Stem(Algorithm::Porter)),
        name => Err(invalid(format!(
            "The filter '{name}' is not supported. Use lowercase, asciifolding, stop or porterstem"
        ))),
    }
}
