//! Validates the options of an index, and derives its analyser, similarity function and mode from them.

use std::collections::BTreeMap;
use std::sync::Arc;

use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;
use starling_model::index::Similarity;

use super::equality::{EQUALS_OPTION, equals_option};
use super::words::ANALYZER_OPTION;
use super::{Analyzer, IndexClass, IndexTarget, SasiMode, VectorSearch, WordAnalyzer};
use crate::schema::error::{config, invalid};
use crate::schema::property::PropertyValue;
use crate::schema::{Column, ColumnKind};

type Options = BTreeMap<String, String>;

const SAI_TEXT_OPTIONS: [&str; 4] = ["case_sensitive", "normalize", "ascii", ANALYZER_OPTION];
/// Chooses between exact and approximate vector search. Since format version 7.
pub(super) const SEARCH_OPTION: &str = "search";
const SAI_VECTOR_OPTIONS: [&str; 5] =
    [SEARCH_OPTION, "similarity_function", "maximum_node_connections", "construction_beam_width", "optimize_for"];
/// The Java package of SASI's analysers.
const SASI_ANALYZERS: &str = "org.apache.cassandra.index.sasi.analyzer.";

/// The meaning of an index's options.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Settings {
    pub analyzer: Option<Analyzer>,
    pub words: Option<Arc<WordAnalyzer>>,
    pub similarity: Option<Similarity>,
    pub mode: Option<SasiMode>,
    /// `Exact` for an index that is not on a vector.
    pub search: VectorSearch,
    /// Whether `=` goes through the analyser, if an option says so.
    pub matches_equals: Option<bool>,
}

impl Settings {
    pub fn analyzer_version(&self) -> u8 {
        self.words.as_ref().map_or(0, |words| words.version)
    }

    /// Interprets the options. This also runs when a stored schema is read, so it must keep accepting what a release has accepted.
    /// `version` is that of the analyser of words.
    pub fn of(
        class: IndexClass,
        column: &Column,
        target: IndexTarget,
        options: &Options,
        version: u8,
    ) -> Result<Self, CqlError> {
        match class {
            IndexClass::Legacy => Ok(Settings::default()),
            IndexClass::Sai => sai(column, target, options, version),
            IndexClass::Sasi => sasi(column, options),
        }
    }
}

fn is_text(cql_type: &CqlType) -> bool {
    matches!(cql_type, CqlType::Text | CqlType::Ascii)
}

fn sai(column: &Column, target: IndexTarget, options: &Options, version: u8) -> Result<Settings, CqlError> {
    let is_known =
        |name: &&str| *name == EQUALS_OPTION || SAI_TEXT_OPTIONS.contains(name) || SAI_VECTOR_OPTIONS.contains(name);
    let unknown: Vec<&str> = options.keys().map(String::as_str).filter(|name| !is_known(name)).collect();
    if !unknown.is_empty() {
        let names = unknown.join(", ");
        return Err(config(format!("Properties specified [{names}] are not understood by StorageAttachedIndex")));
    }
    let cql_type = target.term_type(&column.cql_type);
    let analyzer = sai_analyzer(column, target, options)?;
    let words =
        options.get(ANALYZER_OPTION).map(|option| WordAnalyzer::of_sai(option, version).map(Arc::new)).transpose()?;
    let matches_equals = equals_option(options, analyzer.is_some() || words.is_some(), target)?;
    let has_blob_keys =
        target == IndexTarget::Entries && *IndexTarget::Keys.term_type(&column.cql_type) == CqlType::Blob;
    if *cql_type == CqlType::Blob || has_blob_keys {
        return Err(invalid("Unsupported type: blob"));
    }
    let similarity = match column.cql_type.unfrozen() {
        CqlType::Vector(..) if column.kind.is_primary_key() => {
            return Err(invalid(format!("A vector index on the primary key column {} is not supported", column.name)));
        }
        CqlType::Vector(element, dimension) => Some(sai_similarity(element, *dimension, options)?),
        _ if SAI_VECTOR_OPTIONS.iter().any(|name| options.contains_key(*name)) => {
            return Err(invalid(format!("CQL type {cql_type} cannot have vector options")));
        }
        _ => None,
    };
    let search = if similarity.is_some() { sai_search(options)? } else { VectorSearch::Exact };
    Ok(Settings { analyzer, words, similarity, mode: None, search, matches_equals })
}

fn sai_search(options: &Options) -> Result<VectorSearch, CqlError> {
    match options.get(SEARCH_OPTION).map(|text| text.to_ascii_lowercase()).as_deref() {
        None | Some("auto") => Ok(VectorSearch::Auto),
        Some("exact") => Ok(VectorSearch::Exact),
        Some("approximate") => Ok(VectorSearch::Approximate),
        Some(other) => {
            Err(invalid(format!("The option search must be 'auto', 'exact' or 'approximate', not '{other}'")))
        }
    }
}

fn sai_analyzer(column: &Column, target: IndexTarget, options: &Options) -> Result<Option<Analyzer>, CqlError> {
    let mut given = options.clone();
    given.retain(|name, _| SAI_TEXT_OPTIONS.contains(&name.as_str()));
    if given.is_empty() {
        return Ok(None);
    }
    if given.len() > 1 && given.contains_key(ANALYZER_OPTION) {
        return Err(invalid(format!(
            "The option {ANALYZER_OPTION} cannot be combined with case_sensitive, normalize or ascii. Use its filters lowercase and asciifolding"
        )));
    }
    if column.kind.is_primary_key() {
        let given = PropertyValue::Map(given).to_cql();
        return Err(invalid(format!("Analysis options are not supported on primary key columns, but found {given}")));
    }
    let cql_type = if target == IndexTarget::Entries { &column.cql_type } else { target.term_type(&column.cql_type) };
    if !is_text(cql_type) {
        return Err(invalid(format!("CQL type {cql_type} cannot be analyzed.")));
    }
    let flag = |name: &str, default: bool| match options.get(name) {
        None => Ok(default),
        Some(text) if text.is_empty() => Err(invalid(format!("Empty value for boolean option '{name}'"))),
        Some(text) => (text.to_ascii_lowercase().parse::<bool>())
            .map_err(|_| invalid(format!("Illegal value for boolean option '{name}': {text}"))),
    };
    let analyzer = Analyzer {
        ignores_case: !flag("case_sensitive", true)?,
        normalizes: flag("normalize", false)?,
        folds_to_ascii: flag("ascii", false)?,
        delimiter: None,
    };
    Ok((analyzer != Analyzer::default()).then_some(analyzer))
}

fn sai_similarity(element: &CqlType, dimension: u16, options: &Options) -> Result<Similarity, CqlError> {
    for (name, max) in [("maximum_node_connections", 512), ("construction_beam_width", 3200)] {
        if let Some(text) = options.get(name)
            && !text.parse().is_ok_and(|number: u32| (1..=max).contains(&number))
        {
            return Err(invalid(format!("The option {name} must be an integer from 1 to {max}, not '{text}'")));
        }
    }
    let upper_case = |name: &str| options.get(name).map(|text| text.to_ascii_uppercase());
    if let Some(goal) = upper_case("optimize_for").filter(|goal| goal != "LATENCY" && goal != "RECALL") {
        return Err(invalid(format!("optimize_for '{goal}' was not recognized. Valid values are: LATENCY, RECALL")));
    }
    let similarity = match upper_case("similarity_function").as_deref() {
        None | Some("COSINE") => Similarity::Cosine,
        Some("DOT_PRODUCT") => Similarity::DotProduct,
        Some("EUCLIDEAN") => Similarity::Euclidean,
        Some(other) => {
            return Err(invalid(format!(
                "Similarity function {other} was not recognized. Valid values are: EUCLIDEAN, DOT_PRODUCT, COSINE"
            )));
        }
    };
    if *element != CqlType::Float {
        return Err(invalid("SAI ANN indexes are only allowed on vector columns with float elements"));
    }
    if dimension == 1 && similarity == Similarity::Cosine {
        return Err(invalid("Cosine similarity is not supported for single-dimension vectors"));
    }
    Ok(similarity)
}

/// As in Cassandra, SASI ignores the options that it does not know.
fn sasi(column: &Column, options: &Options) -> Result<Settings, CqlError> {
    if column.cql_type.is_multi_cell() {
        return Err(config("complex columns are not yet supported by SASI"));
    }
    if matches!(column.kind, ColumnKind::PartitionKey(_)) {
        return Err(config("partition key columns are not yet supported by SASI"));
    }
    let analysis = sasi_analyzer(&column.cql_type, options)?;
    let mode = match options.get("mode").map(|mode| mode.to_ascii_uppercase()).as_deref() {
        None | Some("PREFIX") => SasiMode::Prefix,
        Some("CONTAINS") => SasiMode::Contains,
        Some("SPARSE") if is_text(&column.cql_type) => {
            return Err(config("SPARSE mode is only supported on non-literal columns."));
        }
        Some("SPARSE") => SasiMode::Sparse,
        Some(other) => return Err(config(format!("Incorrect index mode: {other}"))),
    };
    Ok(Settings { mode: Some(mode), ..analysis })
}

/// A boolean option of SASI, for which every text but `true` means false.
fn sasi_flag(options: &Options, name: &str) -> Option<bool> {
    options.get(name).map(|text| text.eq_ignore_ascii_case("true"))
}

fn sasi_analyzer(cql_type: &CqlType, options: &Options) -> Result<Settings, CqlError> {
    let class = options.get("analyzer_class");
    let name = match class {
        Some(class) => class.strip_prefix(SASI_ANALYZERS).unwrap_or_default(),
        None if is_text(cql_type) => "StandardAnalyzer",
        None => "NoOpAnalyzer",
    };
    let is_analyzed = sasi_flag(options, "analyzed").unwrap_or(class.is_some());
    let analyzer = match name {
        "NoOpAnalyzer" => return Ok(Settings::default()),
        "StandardAnalyzer" | "NonTokenizingAnalyzer" | "DelimiterAnalyzer" if !is_text(cql_type) => {
            return Err(config(format!("{name} does not support type {cql_type}")));
        }
        "StandardAnalyzer" | "NonTokenizingAnalyzer" | "DelimiterAnalyzer" if !is_analyzed => {
            return Ok(Settings::default());
        }
        "StandardAnalyzer" => {
            return Ok(Settings { words: Some(Arc::new(WordAnalyzer::of_sasi(options)?)), ..Settings::default() });
        }
        "NonTokenizingAnalyzer" => Analyzer { ignores_case: sasi_ignores_case(options)?, ..Analyzer::default() },
        "DelimiterAnalyzer" => {
            let text = options.get("delimiter").map_or(" ", String::as_str);
            let wrong = |_| config(format!("Only single character delimiters supported, was {text}"));
            Analyzer { delimiter: Some(text.parse::<char>().map_err(wrong)?), ..Analyzer::default() }
        }
        _ => {
            let class = class.map_or("", String::as_str);
            return Err(config(format!("Invalid analyzer class option specified [{class}]")));
        }
    };
    Ok(Settings { analyzer: (analyzer != Analyzer::default()).then_some(analyzer), ..Settings::default() })
}

fn sasi_ignores_case(options: &Options) -> Result<bool, CqlError> {
    let conversions = ["normalize_lowercase", "normalize_uppercase"].map(|name| sasi_flag(options, name));
    match sasi_flag(options, "case_sensitive") {
        Some(_) if conversions != [None, None] => Err(config(
            "case_sensitive option cannot be specified together with either normalize_lowercase or normalize_uppercase",
        )),
        Some(is_sensitive) => Ok(!is_sensitive),
        None => Ok(conversions.contains(&Some(true))),
    }
}
