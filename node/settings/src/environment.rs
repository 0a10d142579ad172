//! Tells the environment variables that are settings from other variables whose names begin with `STARLING_`.

use std::ffi::OsString;

use anyhow::{Result, bail};

use super::cores::CORES_VARIABLE;
use super::value::SIMILARITY_MIN;
use super::{Configuration, Setting};

const PREFIX: &str = "STARLING_";
/// Variables that Starling reads, but that are not settings of a node.
const NOT_SETTINGS: [&str; 7] = [
    CORES_VARIABLE,
    "STARLING_BINARY",
    "STARLING_DEV_CA",
    "STARLING_FROM_PASSWORD",
    "STARLING_LOG",
    "STARLING_PASSWORD",
    "STARLING_PROFILE",
];
/// The protocols of a Kubernetes service's ports.
const PROTOCOLS: [&str; 3] = ["tcp", "udp", "sctp"];

/// What an environment variable means to a node.
#[derive(Debug, PartialEq, Eq)]
enum Meaning {
    /// It sets the setting or the group of settings with this key.
    Setting(&'static str),
    /// It is known not to be a setting.
    Unrelated,
    /// It was almost certainly meant as a setting; the text says how to correct it.
    Mistake(String),
    /// It may belong to another program. Has the key of a similar setting, if there is one.
    Unknown(Option<&'static str>),
}

/// An environment variable that sets a setting.
pub(super) struct Variable {
    pub name: String,
    pub key: &'static str,
    pub value: OsString,
}

/// The variables of this process, except those whose names are not UTF-8.
pub(super) fn of_process() -> impl Iterator<Item = (String, OsString)> {
    std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value)))
}

/// Selects the variables that are settings.
///
/// # Errors
/// If a variable is a misspelt setting: the node would run without a value that the operator relies on.
pub(super) fn settings(environment: impl Iterator<Item = (String, OsString)>) -> Result<Vec<Variable>> {
    let (declared, mut variables) = (Configuration::declared(), Vec::new());
    for (name, value) in environment {
        match meaning(&name, &value.to_string_lossy(), &declared) {
            Meaning::Setting(key) => variables.push(Variable { name, key, value }),
            Meaning::Mistake(advice) => bail!("environment variable {name} is not a setting: {advice}"),
            Meaning::Unrelated | Meaning::Unknown(_) => {}
        }
    }
    Ok(variables)
}

/// A warning for each unknown `STARLING_` variable of this process, which the node ignores. The warnings have no
/// values, because a value may be a secret.
pub fn environment_warnings() -> Vec<String> {
    let declared = Configuration::declared();
    let warning = |(name, value): (String, OsString)| {
        let Meaning::Unknown(similar) = meaning(&name, &value.to_string_lossy(), &declared) else { return None };
        let suggestion = similar.map(|key| format!("; {}", suggest(key))).unwrap_or_default();
        Some(format!("environment variable {name} is not a setting and is ignored{suggestion}"))
    };
    of_process().filter_map(warning).collect()
}

fn meaning(name: &str, value: &str, declared: &[Setting]) -> Meaning {
    let given = match name.strip_prefix(PREFIX) {
        Some(given) if !NOT_SETTINGS.contains(&name) => given.to_lowercase(),
        _ => return Meaning::Unrelated,
    };
    // Checked first: for a service `starling-admin`, Kubernetes sets STARLING_ADMIN_PORT.
    if is_of_kubernetes_service(&given, value) {
        return Meaning::Unrelated;
    }
    let key_of = |setting: &Setting| setting.key.split_once('.').map_or(setting.key, |(group, _)| group);
    if let Some(setting) = declared.iter().find(|setting| key_of(setting) == given || setting.alias == Some(&given)) {
        return Meaning::Setting(key_of(setting));
    }
    if let Some(key) = crate::guardrails::keys().find(|key| *key == given) {
        return Meaning::Setting(key);
    }
    let flat = |key: &str| key.replace("__", "_").replace('.', "_");
    let mut group_members = declared.iter().filter(|setting| flat(setting.key) == flat(&given));
    if let Some((group, member)) = group_members.find_map(|setting| setting.key.split_once('.')) {
        let group = group.to_uppercase();
        return Meaning::Mistake(format!("set the whole group, as in {PREFIX}{group}='{{{member}: VALUE}}'"));
    }
    let keys = declared.iter().map(|setting| (strsim::damerau_levenshtein(&given, key_of(setting)), key_of(setting)));
    match keys.min() {
        Some((edits, key)) if edits <= typing_errors_max(key) => Meaning::Mistake(suggest(key)),
        Some((_, key)) if strsim::normalized_damerau_levenshtein(&given, key) >= SIMILARITY_MIN => {
            Meaning::Unknown(Some(key))
        }
        _ => Meaning::Unknown(None),
    }
}

/// Number of edits up to which a name counts as a misspelling of this key. Short keys resemble too many other words:
/// `home` is two edits from `zone`, and `admin_host` is two edits from `admin_port`.
fn typing_errors_max(key: &str) -> usize {
    match key.len() {
        ..5 => 0,
        5..13 => 1,
        _ => 2,
    }
}

fn suggest(key: &str) -> String {
    format!("did you mean {PREFIX}{} ({key})?", key.to_uppercase())
}

/// Whether Kubernetes sets this variable for a service of the pod's namespace. `name` is in lower case and lacks the
/// prefix, so it begins with the remainder of the service's name, which may be empty.
fn is_of_kubernetes_service(name: &str, value: &str) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let is_port = |number: &str, protocol: &str| number.parse::<u16>().is_ok() && PROTOCOLS.contains(&protocol);
    match words.as_slice() {
        [.., "service", "host"] => true,
        // The name of a port may follow.
        _ if words.windows(2).any(|pair| pair == ["service", "port"]) => true,
        [.., "port"] if value.split_once("://").is_some_and(|(scheme, _)| PROTOCOLS.contains(&scheme)) => true,
        [.., "port", number, protocol, "proto" | "port" | "addr"] | [.., "port", number, protocol] => {
            is_port(number, protocol)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meaning_of(name: &str, value: &str) -> Meaning {
        meaning(name, value, &Configuration::declared())
    }

    #[test]
    fn no_setting_is_taken_for_a_variable_of_kubernetes() {
        for setting in Configuration::declared() {
            let key = setting.key.split('.').next().unwrap();
            assert_eq!(meaning_of(&format!("{PREFIX}{}", key.to_uppercase()), "1"), Meaning::Setting(key));
        }
    }

    #[test]
    fn only_close_misspellings_are_mistakes() {
        for name in ["STARLING_SEED", "STARLING_DATA_CENTER", "STARLING_AUTHENTICATION", "STARLING_LISTEN_ADRES"] {
            assert!(matches!(meaning_of(name, "x"), Meaning::Mistake(_)), "{name}");
        }
        for name in ["STARLING_HOME", "STARLING_VERSION", "STARLING_DB", "STARLING_POD_NAME", "STARLING_ADMIN_HOST"] {
            assert!(matches!(meaning_of(name, "x"), Meaning::Unknown(_)), "{name}");
        }
        assert_eq!(meaning_of("STARLING_RAKC", "x"), Meaning::Unknown(Some("rack")));
    }
}
