//! Translates the keys and values of cassandra.yaml, versions 3.11 to 5.0, and sets aside the keys that have no meaning here.

use std::net::IpAddr;

use serde_json::Value;

use super::{SettingsFile, Surroundings};
use crate::{Setting, Settings, Size, guardrails};

/// The names of Cassandra's other settings, without the units that they had before version 4.1.
const CASSANDRA_KEYS: &str = include_str!("cassandra_keys.txt");
/// The members of Cassandra's groups of settings that these groups lack here.
const CASSANDRA_MEMBERS: &str = "ssl_context_factory keystore keystore_password truststore truststore_password outbound_keystore \
    outbound_keystore_password cipher_suites protocol accepted_protocols algorithm store_type require_client_auth \
    require_endpoint_verification enabled optional internode_encryption legacy_ssl_storage_port_enabled \
    enable_legacy_ssl_storage_port logger included_keyspaces excluded_keyspaces archive_command allow_nodetool_archive_command \
    roll_cycle block max_queue_weight max_archive_retries";
/// Before version 4.1, a key ended with its unit. Each ending with the unit that the value gets.
const UNIT_ENDINGS: [(&str, &str); 9] = [
    ("_in_ms", "ms"),
    ("_in_secs", "s"),
    ("_in_sec", "s"),
    ("_in_minutes", "m"),
    ("_in_bytes", "B"),
    ("_in_kb", "KiB"),
    ("_in_mb", "MiB"),
    ("_mb_per_sec", "MiB"),
    ("_mb", "MiB"),
];

/// The known keys that [`Settings`] lacks.
fn other_keys<'a>() -> impl Iterator<Item = &'a str> {
    CASSANDRA_KEYS.split_whitespace().chain([guardrails::ENFORCED, guardrails::NO_RETRY_ROLES])
}

/// The present name of a key, and the unit that its old name implies.
fn modern_name(key: &str) -> (String, &'static str) {
    let stripped = UNIT_ENDINGS.iter().find_map(|(ending, unit)| Some((key.strip_suffix(ending)?, *unit)));
    let (name, unit) = stripped.unwrap_or((key.trim_end_matches("_megabits_per_sec"), ""));
    match name {
        "compaction_large_partition_warning_threshold" => ("partition_size_warn_threshold".to_owned(), unit),
        _ => (name.strip_prefix("enable_").map_or(name.to_owned(), |feature| format!("{feature}_enabled")), unit),
    }
}

/// Cassandra reads a number also if it has quotes.
fn whole_number(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str()?.trim().parse().ok())
}

/// Cassandra reads these words as booleans, also with quotes and in any letter case.
pub(crate) fn boolean(value: &Value) -> Option<bool> {
    match value.as_str().map(str::to_lowercase).as_deref() {
        Some("true" | "yes" | "on") => Some(true),
        Some("false" | "no" | "off") => Some(false),
        _ => value.as_bool(),
    }
}

impl SettingsFile<'_> {
    pub(super) fn translate(&mut self, surroundings: &Surroundings<'_>) {
        let declared = crate::Configuration::declared();
        let keys: Vec<&str> = declared.iter().map(|setting| setting.key).collect();
        let top_level = || keys.iter().map(|key| key.split_once('.').map_or(*key, |(group, _)| group));
        if let Some(provider) = self.values.remove("seed_provider") {
            self.take_seed_provider(&provider);
        }
        for (key, value) in self.values.clone() {
            if top_level().any(|known| known == key) {
                self.translate_group(&key, &keys);
                continue;
            }
            self.values.remove(&key);
            let (name, unit) = modern_name(&key);
            if let Some(setting) = declared.iter().find(|setting| setting.alias == Some(&key)) {
                self.rename(&key, setting.key, value);
            } else if other_keys().any(|known| known == key || known == name) {
                self.ignored.push((key, value));
            } else if unit.is_empty() && name == "partition_size_warn_threshold" {
                self.rename(&key, &name, value);
            } else if let Some(number) =
                whole_number(&value).filter(|_| !unit.is_empty() && keys.contains(&name.as_str()))
            {
                self.rename(&key, &name, format!("{number}{unit}").into());
            } else if !unit.is_empty() && keys.contains(&name.as_str()) {
                self.complain(&key, format!("{key} has to be a number, because its name has the unit"));
            } else {
                self.complain_of_unknown(&key, other_keys().chain(top_level()));
            }
        }
        self.remove_quotes(&declared);
        self.translate_values();
        self.translate_limits();
        self.translate_audit_options();
        self.translate_seeds();
        self.read_rack_properties(surroundings.rack_properties.as_deref().unwrap_or_default());
    }

    /// Takes the guardrails out of the ignored keys. Returns each with its value as text.
    pub fn take_guardrails(&mut self) -> Vec<(&'static str, String)> {
        let mut taken = Vec::new();
        self.ignored.retain(|(given, value)| {
            let (name, unit) = modern_name(given);
            let key = guardrails::keys().find(|key| *key == name);
            taken.extend(key.map(|key| (key, value.as_str().map_or_else(|| value.to_string(), str::to_owned) + unit)));
            key.is_none()
        });
        taken
    }

    fn rename(&mut self, given: &str, key: &str, value: Value) {
        if self.values.insert(key.to_owned(), value).is_some() {
            self.complain(given, format!("{given} and {key} are the same setting: give one of them"));
        }
        self.spellings.push((key.to_owned(), given.to_owned()));
    }

    /// Sets aside the members that a group such as `client_encryption_options` lacks here.
    fn translate_group(&mut self, group: &str, keys: &[&str]) {
        let is_group = keys.iter().any(|key| key.split_once('.').is_some_and(|(known, _)| known == group));
        let Some(Value::Object(members)) = self.values.get_mut(group).filter(|_| is_group) else { return };
        let mut others = std::mem::take(members);
        others.retain(|_, value| !value.is_null());
        members.extend(
            others.clone().into_iter().filter(|(member, _)| keys.contains(&format!("{group}.{member}").as_str())),
        );
        others.retain(|member, _| !members.contains_key(member));
        for (member, value) in others {
            let key = format!("{group}.{member}");
            if group != "storage_encryption_options"
                && CASSANDRA_MEMBERS.split_whitespace().any(|known| known == member)
            {
                self.ignored.push((key, value));
            } else {
                self.complain_of_unknown(&key, keys.iter().copied());
            }
        }
    }

    /// Turns `"8.5"` and `"true"` into a number and a boolean, for the settings of those types. Templates often write quotes.
    fn remove_quotes(&mut self, declared: &[Setting]) {
        for setting in declared.iter().filter(|setting| ["integer", "number", "boolean"].contains(&&*setting.kind)) {
            let value = match setting.key.split_once('.') {
                Some((group, member)) => self.values.get_mut(group).and_then(|group| group.get_mut(member)),
                None => self.values.get_mut(setting.key),
            };
            let Some(value) = value else { continue };
            let number = value.as_str().and_then(|text| text.parse().ok()).map(Value::Number);
            if let Some(bare) = number.or(boolean(value).map(Value::Bool)) {
                *value = bare;
            }
        }
    }

    /// Replaces the sizes that Cassandra allows and Starling does not.
    fn translate_limits(&mut self) {
        const MUTATION_SIZE_MAX: Size = Size { bytes: 32 << 20 };
        let size = |value: &Value| value.as_str()?.parse::<Size>().ok();
        if let Some(throttle) = self.values.get_mut("hinted_handoff_throttle")
            && size(throttle) == Some(Size { bytes: 0 })
        {
            *throttle = "1GiB".into();
        }
        if let Some(limit) = self.values.get_mut("max_mutation_size")
            && let Some(given) = size(limit).filter(|given| *given > MUTATION_SIZE_MAX)
        {
            *limit = MUTATION_SIZE_MAX.to_string().into();
            let warning =
                format!("max_mutation_size is {given}, but writes above {MUTATION_SIZE_MAX} are always refused");
            self.warnings.push(("max_mutation_size", warning));
        }
    }

    fn translate_audit_options(&mut self) {
        const GROUP: &str = "audit_logging_options";
        let Some(Value::Object(options)) = self.values.get_mut(GROUP) else { return };
        if let Some(bytes) = options.get("max_log_size").and_then(whole_number) {
            options.insert("max_log_size".to_owned(), format!("{bytes}B").into());
        }
        if options.get("enabled").is_some_and(|enabled| *enabled == true)
            && !options.contains_key("included_categories")
        {
            let warning = "the audit log records logins and changes to roles and schema, but unlike in Cassandra no reads and \
                           writes. Set audit_logging_options.included_categories: [] to record everything, or name the categories";
            self.warnings.push((GROUP, warning.to_owned()));
        }
    }

    fn translate_values(&mut self) {
        // Both modes sync before they acknowledge.
        if let Some(mode) = self.values.get_mut("commitlog_sync").filter(|mode| *mode == "group") {
            *mode = "batch".into();
        }
        if let Some(Value::String(rate)) = self.values.get_mut("compaction_throughput") {
            rate.truncate(rate.trim_end_matches("/s").len());
        }
        // In Cassandra, -1 means that there is no limit. Here the default applies.
        for key in ["native_transport_max_concurrent_connections", "tombstone_warn_threshold"] {
            if self.values.get(key).is_some_and(|value| *value == -1) {
                self.values.remove(key);
            }
        }
    }

    fn take_seed_provider(&mut self, providers: &Value) {
        let first = |list: &Value| list.get(0).unwrap_or(list).clone();
        let provider = first(providers);
        let is_simple = provider["class_name"].as_str().is_some_and(|class| class.ends_with("SimpleSeedProvider"));
        match first(&provider["parameters"]).get("seeds").filter(|_| is_simple) {
            Some(seeds) => self.rename("seed_provider", "seeds", seeds.clone()),
            None => {
                let message = "seed_provider has to be SimpleSeedProvider with the parameter seeds; a host name can stand for several seeds";
                self.complain("seed_provider", message.to_owned());
            }
        }
    }

    /// Splits `a,b`, drops a port that is `storage_port` anyway, and moves the seeds to `seed_hosts` unless all are plain addresses.
    fn translate_seeds(&mut self) {
        let listed = match self.values.get("seeds") {
            Some(Value::String(text)) => Some(text.split(',').map(str::to_owned).collect::<Vec<_>>()),
            Some(Value::Array(items)) => items.iter().map(|item| item.as_str().map(str::to_owned)).collect(),
            _ => None,
        };
        let Some(listed) = listed else { return };
        let own_port =
            self.values.get("storage_port").and_then(Value::as_u64).unwrap_or(Settings::default().storage_port.into());
        let plain = |seed: &str| match crate::seed_with_port(seed) {
            (host, Some(port)) if u64::from(port) == own_port => host.to_owned(),
            _ => seed.to_owned(),
        };
        let seeds: Vec<String> =
            listed.iter().map(|seed| seed.trim()).filter(|seed| !seed.is_empty()).map(plain).collect();
        self.values.remove("seeds");
        let key = if seeds.iter().all(|seed| seed.parse::<IpAddr>().is_ok()) { "seeds" } else { "seed_hosts" };
        self.values.insert(key.to_owned(), seeds.into());
    }

    /// Takes datacenter, rack and `prefer_local` from the file that GossipingPropertyFileSnitch reads.
    fn read_rack_properties(&mut self, text: &str) {
        let is_gossiping =
            |snitch: &Value| snitch.as_str().is_some_and(|class| class.ends_with("GossipingPropertyFileSnitch"));
        if !self.ignored.iter().any(|(key, value)| key == "endpoint_snitch" && is_gossiping(value)) {
            return;
        }
        // Of two equal names, the last one counts.
        let property = |wanted: &str| {
            let mut properties = text.lines().filter_map(|line| line.split_once(['=', ':']));
            properties.rfind(|(name, _)| name.trim() == wanted).map(|(_, value)| value.trim())
        };
        for (name, key) in [("dc", "datacenter"), ("rack", "rack")] {
            if let Some(value) = property(name) {
                self.values.entry(key).or_insert(value.into());
            }
        }
        if property("prefer_local").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            self.values.entry("prefer_local").or_insert(true.into());
        }
        if property("dc_suffix").is_some_and(|suffix| !suffix.is_empty()) {
            let warning = "dc_suffix in cassandra-rackdc.properties is ignored, as by Cassandra's GossipingPropertyFileSnitch: \
                           put the datacenter's whole name into dc";
            self.warnings.push(("datacenter", warning.to_owned()));
        }
    }
}
