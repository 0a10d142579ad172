//! Parses a node's metrics page and checks it against OpenMetrics 1.0, as far as the nodes use that format.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use super::http_get;

/// Names and values of a sample's labels.
type Labels = BTreeMap<String, String>;

/// A parsed metrics page.
#[derive(Debug, Default)]
pub struct Exposition {
    samples: BTreeMap<(String, Labels), f64>,
    types: BTreeMap<String, String>,
    helps: BTreeMap<String, String>,
}

impl Exposition {
    /// Fetches and parses the metrics page of the node at `address`.
    pub fn of(address: Ipv4Addr) -> Exposition {
        let (code, text) = http_get(address, "/metrics").unwrap_or_else(|| panic!("{address} has no admin API"));
        assert_eq!(code, 200);
        Exposition::parse(&text).unwrap_or_else(|error| panic!("{error}\n{text}"))
    }

    /// Sum of all samples with this name and at least these labels; 0 if there are none.
    pub fn sum(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        let fits = |has: &Labels| labels.iter().all(|(key, value)| has.get(*key).is_some_and(|v| v == value));
        self.samples.iter().filter(|((one, has), _)| one == name && fits(has)).map(|(_, value)| value).sum()
    }

    /// The value of a sample without labels; `None` if there is no such sample.
    pub fn value(&self, name: &str) -> Option<f64> {
        self.samples.get(&(name.to_owned(), Labels::new())).copied()
    }

    /// All samples as Prometheus writes their names, with the labels that it gives those of `instance`.
    pub fn series(&self, instance: &str) -> impl Iterator<Item = (String, f64)> {
        self.samples.iter().map(move |((name, labels), value)| {
            let labels: String = labels.iter().map(|(label, value)| format!(",{label}={value:?}")).collect();
            (format!("{name}{{instance=\"{instance}\",job=\"starling\"{labels}}}"), *value)
        })
    }

    /// The metric families: names and types.
    pub fn families(&self) -> &BTreeMap<String, String> {
        &self.types
    }

    /// The help text of a family.
    pub fn help(&self, family: &str) -> &str {
        &self.helps[family]
    }

    /// The names of a family's labels; `None` if it has no sample.
    pub fn label_names(&self, family: &str) -> Option<Vec<&str>> {
        let suffix = suffixes(&self.types[family]).last().unwrap();
        let ((_, labels), _) = self.samples.iter().find(|((name, _), _)| name.strip_prefix(family) == Some(*suffix))?;
        Some(labels.keys().map(String::as_str).collect())
    }

    /// The names of all samples.
    pub fn names(&self) -> BTreeSet<&str> {
        self.samples.keys().map(|(name, _)| name.as_str()).collect()
    }

    /// Parses a metrics page. Any violation of the format is an error.
    pub fn parse(text: &str) -> Result<Exposition, String> {
        let body = text.strip_suffix("# EOF\n").ok_or("it does not end in # EOF")?;
        let mut page = Exposition::default();
        let mut current: Option<String> = None;
        for line in body.lines() {
            let read = match line.strip_prefix("# ") {
                Some(rest) => page.comment(rest).map(|family| current = Some(family)),
                None => page.sample(line, current.as_deref()),
            };
            read.map_err(|error| format!("{error}: {line}"))?;
        }
        page.check_histograms()?;
        Ok(page)
    }

    /// Parses a HELP or TYPE line, in this order, and returns the name of its metric family.
    fn comment(&mut self, rest: &str) -> Result<String, String> {
        let mut words = rest.splitn(3, ' ');
        let (Some(kind), Some(name), Some(what)) = (words.next(), words.next(), words.next()) else {
            return Err("neither HELP nor TYPE".into());
        };
        if !is_name(name, true) {
            return Err("a name that cannot be one".into());
        }
        match kind {
            "HELP" if what.is_empty() => Err("no help".into()),
            "HELP" if what.contains(['"', '\\']) => Err("a help that the encoder should have escaped".into()),
            "HELP" => match self.helps.insert(name.to_owned(), what.to_owned()) {
                None => Ok(name.to_owned()),
                Some(_) => Err("a family comes twice".into()),
            },
            "TYPE" if !self.helps.contains_key(name) => Err("TYPE before HELP".into()),
            "TYPE" if !["counter", "gauge", "histogram", "info"].contains(&what) => Err("an unknown type".into()),
            "TYPE" => match self.types.insert(name.to_owned(), what.to_owned()) {
                None => Ok(name.to_owned()),
                Some(_) => Err("a second TYPE".into()),
            },
            _ => Err("neither HELP nor TYPE".into()),
        }
    }

    fn sample(&mut self, line: &str, family: Option<&str>) -> Result<(), String> {
        let family = family.ok_or("a sample before any family")?;
        let kind = self.types.get(family).ok_or("a family without TYPE")?.as_str();
        let end = line.find(['{', ' ']).ok_or("no value")?;
        let (name, rest) = line.split_at(end);
        let suffix = name.strip_prefix(family).ok_or("a sample of another family")?;
        if !suffixes(kind).contains(&suffix) {
            return Err(format!("a suffix that no {kind} has"));
        }
        let (labels, rest) = match rest.strip_prefix('{') {
            Some(rest) => labels(rest)?,
            None => (Labels::new(), rest),
        };
        let value = rest.strip_prefix(' ').ok_or("no space before the value")?;
        let value: f64 = value.parse().map_err(|_| "the value is no number")?;
        if !value.is_finite() || (kind != "gauge" && value < 0.0) {
            return Err(format!("a value that no {kind} has"));
        }
        match self.samples.insert((name.to_owned(), labels), value) {
            None => Ok(()),
            Some(_) => Err("the sample comes twice".into()),
        }
    }

    /// Checks that histogram buckets are cumulative and that the last one, `+Inf`, equals the count.
    fn check_histograms(&self) -> Result<(), String> {
        for family in self.types.iter().filter(|(_, kind)| *kind == "histogram").map(|(name, _)| name) {
            let mut series: BTreeMap<Labels, Vec<(f64, f64)>> = BTreeMap::new();
            let bucket = format!("{family}_bucket");
            for ((_, labels), value) in self.samples.iter().filter(|((name, _), _)| *name == bucket) {
                let mut labels = labels.clone();
                let bound = labels.remove("le").ok_or_else(|| format!("a bucket of {family} without le"))?;
                let bound: f64 = bound.parse().map_err(|_| format!("a bound of {family} that is no number"))?;
                series.entry(labels).or_default().push((bound, *value));
            }
            for (labels, mut buckets) in series {
                buckets.sort_by(|a, b| a.0.total_cmp(&b.0));
                let of = |suffix: &str| self.samples.get(&(format!("{family}{suffix}"), labels.clone()));
                let ends =
                    buckets.last().is_some_and(|(bound, count)| bound.is_infinite() && Some(count) == of("_count"));
                if !buckets.is_sorted_by(|a, b| a.1 <= b.1) || !ends || of("_sum").is_none() {
                    return Err(format!("{family} {labels:?} is no histogram"));
                }
            }
        }
        Ok(())
    }
}

/// The endings of the samples' names in a family of this type.
fn suffixes(kind: &str) -> &'static [&'static str] {
    match kind {
        "counter" => &["_total"],
        "histogram" => &["_bucket", "_sum", "_count"],
        "info" => &["_info"],
        _ => &[""],
    }
}

fn is_name(name: &str, may_have_colon: bool) -> bool {
    let fits = |c: char| c.is_ascii_alphanumeric() || c == '_' || (may_have_colon && c == ':');
    name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(fits)
}

/// Parses labels after `{`, and returns them with the text after `}`.
fn labels(mut rest: &str) -> Result<(Labels, &str), String> {
    let mut labels = Labels::new();
    loop {
        let (name, after) = rest.split_once("=\"").ok_or("a label without value")?;
        let mut value = String::new();
        let mut chars = after.char_indices();
        let end = loop {
            match chars.next().ok_or("a label's value does not end")? {
                (end, '"') => break end,
                (_, '\\') => match chars.next() {
                    Some((_, 'n')) => value.push('\n'),
                    Some((_, c @ ('"' | '\\'))) => value.push(c),
                    _ => return Err("an escape that there is not".into()),
                },
                (_, c) => value.push(c),
            }
        };
        if !is_name(name, false) || labels.insert(name.to_owned(), value).is_some() {
            return Err(format!("the label {name}"));
        }
        rest = &after[end + 1..];
        match rest.strip_prefix(',') {
            Some(more) => rest = more,
            None => return rest.strip_prefix('}').map(|rest| (labels, rest)).ok_or("labels do not end".into()),
        }
    }
}
