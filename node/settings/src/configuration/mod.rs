//! The settings in force on a running node, and the source of each value. See docs/decisions/0030-cluster-settings.md.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use starling_catalog::system::Listing;

use crate::guardrails::{self, Guardrails};
use crate::list::{LaterSettings, SCOPES};
use crate::running::Scope;
use crate::value::{Group, Value, suggestion};
use crate::{Flags, Remarks, Setting, Settings};

/// Maximum length of a changed value, in bytes.
const VALUE_BYTES_MAX: usize = 2_000;

/// The keys of all settings that can be changed while a node runs.
pub(crate) fn changeable_keys() -> impl Iterator<Item = &'static str> {
    let mut rows = Vec::from_iter(SCOPES.iter().filter(|(_, scope, _)| *scope != Scope::Indirect));
    rows.sort_by_key(|(.., place)| place.unwrap_or(usize::MAX));
    rows.into_iter().map(|(key, ..)| *key).chain(guardrails::keys())
}

fn is_for_all_nodes(key: &str) -> bool {
    SCOPES.iter().any(|(known, scope, _)| *known == key && *scope == Scope::Cluster)
}

pub(crate) fn is_later(key: &str) -> bool {
    LaterSettings::declared().iter().any(|setting| setting.key.split('.').next() == Some(key))
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Values {
    pub settings: Settings,
    pub guardrails: Guardrails,
    pub later: LaterSettings,
}

impl Values {
    /// As [`Settings::set`], but also for the later settings.
    pub fn assign(&mut self, key: &str, texts: &[OsString]) -> Result<()> {
        match is_later(key) {
            true => self.later.set(key, texts).and_then(|()| self.later.check_ranges()),
            false => self.settings.set(key, texts),
        }
    }

    /// Changes one value. After an error, nothing has changed.
    fn set(&mut self, key: &str, text: &str) -> Result<()> {
        check_key(key)?;
        ensure!(text.len() <= VALUE_BYTES_MAX, "{key}: a value has at most {VALUE_BYTES_MAX} bytes");
        if guardrails::keys().any(|known| known == key) {
            return self.guardrails.set(key, text).with_context(|| key.to_owned());
        }
        let mut changed = self.clone();
        changed.assign(key, &[text.into()]).with_context(|| key.to_owned())?;
        if !is_later(key) {
            changed.settings.set_live(key, text)?;
        }
        *self = changed;
        Ok(())
    }

    fn listing(&self) -> Listing {
        self.settings.listing().into_iter().chain(self.later.values()).chain(self.guardrails.listing()).collect()
    }
}

fn check_key(key: &str) -> Result<()> {
    if changeable_keys().any(|known| known == key) {
        return Ok(());
    }
    if Configuration::declared().iter().any(|setting| setting.key == key) {
        bail!("{key} cannot be changed while the node runs; `starling admin settings` lists the settings that can");
    }
    bail!("{key} is not a setting{}", suggestion(key, changeable_keys()))
}

/// All settings of a node. A change on the node overrides the cluster's value, and that overrides the value at the node's start.
#[derive(Clone, Debug)]
pub struct Configuration {
    pub(crate) at_start: Values,
    /// The source of each value that was given at the start.
    sources: BTreeMap<String, &'static str>,
    /// The cluster's values, each with the epoch in which it was set.
    of_cluster: BTreeMap<String, (u64, String)>,
    of_node: BTreeMap<String, String>,
    pub(crate) in_force: Values,
    /// The keys of the cluster's values that are in force.
    from_cluster: Vec<String>,
}

impl From<Settings> for Configuration {
    fn from(settings: Settings) -> Self {
        let sources = differences(&Settings::default(), &settings).map(|(key, _)| (key, "start")).collect();
        Configuration::new(Values { settings, ..Values::default() }, sources)
    }
}

/// The changeable settings that differ, with their values in `after`.
fn differences(before: &Settings, after: &Settings) -> impl Iterator<Item = (String, String)> + use<> {
    let changed = before.listing().into_iter().zip(after.listing()).filter(|(old, new)| old != new).map(|(_, new)| new);
    changed
        .filter(|(key, _)| changeable_keys().any(|known| known == *key))
        .map(|(key, text)| (key.to_owned(), text.unwrap_or_default()))
}

impl Configuration {
    pub(crate) fn new(at_start: Values, sources: BTreeMap<String, &'static str>) -> Self {
        let (of_cluster, of_node, from_cluster) = Default::default();
        Configuration { in_force: at_start.clone(), at_start, sources, of_cluster, of_node, from_cluster }
    }

    /// As [`Settings::load_with_remarks`], but also reads the guardrails.
    pub fn load(file: Option<&Path>, flags: &Flags) -> Result<(Self, Remarks)> {
        crate::loading::load(file, flags, true)
    }

    /// As [`Settings::declared`], with the later settings.
    pub fn declared() -> Vec<Setting> {
        Settings::declared().into_iter().chain(LaterSettings::declared()).collect()
    }

    /// Checks a change for the whole cluster; `None` resets the setting. Returns the value as it is stored.
    ///
    /// No changeable setting depends on another setting. So a value that passes is valid on every node.
    pub fn check(key: &str, text: Option<&str>) -> Result<Option<String>> {
        let Some(text) = text else { return check_key(key).map(|()| None) };
        let mut values = Values::default();
        values.set(key, text)?;
        let shown = values.listing().into_iter().find(|(known, _)| *known == key).and_then(|(_, shown)| shown);
        Ok(Some(shown.unwrap_or_else(|| "null".to_owned())))
    }

    /// Records the ports that the node listens on. They differ from the settings at the start if those asked for free ports.
    #[doc(hidden)]
    pub fn record_ports(&mut self, bound: &Settings) {
        for settings in [&mut self.at_start.settings, &mut self.in_force.settings] {
            settings.storage_port = bound.storage_port;
            settings.native_transport_port = bound.native_transport_port;
            settings.native_transport_port_ssl = bound.native_transport_port_ssl;
            settings.admin_port = bound.admin_port;
        }
    }

    /// The settings in force.
    pub fn settings(&self) -> &Settings {
        &self.in_force.settings
    }

    /// The guardrails in force.
    pub fn guardrails(&self) -> &Guardrails {
        &self.in_force.guardrails
    }

    /// As [`Settings::listing`], with the guardrails.
    pub fn listing(&self) -> Listing {
        self.in_force.listing()
    }

    /// The key, the value and the source of each setting that can be changed while the node runs.
    pub fn changeable(&self) -> Vec<(&'static str, Option<String>, &'static str)> {
        let mut values = BTreeMap::from_iter(self.listing());
        let source = |key: &str| match self.from_cluster.iter().any(|known| known == key) {
            _ if self.of_node.contains_key(key) => "node",
            true => "cluster",
            false => self.sources.get(key).copied().unwrap_or("default"),
        };
        changeable_keys().map(|key| (key, values.remove(key).flatten(), source(key))).collect()
    }

    /// Changes a setting on this node alone. `None` takes that change back.
    pub fn set_on_node(&mut self, key: &str, text: Option<&str>) -> Result<()> {
        let checked = Self::check(key, text)?;
        ensure!(!is_for_all_nodes(key), "{key} has to be the same on all nodes: add --cluster");
        match checked {
            Some(text) => self.of_node.insert(key.to_owned(), text),
            None => self.of_node.remove(key),
        };
        self.combine();
        Ok(())
    }

    /// Takes all differences from the settings in force as changes on this node, except for the timeouts.
    pub fn replace_settings(&mut self, settings: Settings) {
        self.of_node.extend(differences(self.settings(), &settings).filter(|(key, _)| !is_for_all_nodes(key)));
        if settings.streaming_cpu_limit_enabled != self.settings().streaming_cpu_limit_enabled {
            self.at_start.settings.streaming_cpu_limit_enabled = settings.streaming_cpu_limit_enabled;
        }
        let Settings { read_request_timeout, range_request_timeout, write_request_timeout, .. } = *self.settings();
        self.in_force.settings =
            Settings { read_request_timeout, range_request_timeout, write_request_timeout, ..settings };
    }

    /// Whether [`Configuration::follow`] has taken these values.
    pub fn follows(&self, cluster: &BTreeMap<String, (u64, String)>) -> bool {
        self.of_cluster == *cluster
    }

    /// Takes the cluster's values, each with the epoch in which it was set. Each change ends this node's own change of that setting.
    /// Returns an error for each value that is skipped, such as a setting of a later release.
    pub fn follow(&mut self, cluster: &BTreeMap<String, (u64, String)>) -> Vec<String> {
        self.of_node.retain(|key, _| self.of_cluster.get(key) == cluster.get(key));
        self.of_cluster.clone_from(cluster);
        self.combine()
    }

    fn combine(&mut self) -> Vec<String> {
        let mut errors = Vec::new();
        (self.in_force, self.from_cluster) = (self.at_start.clone(), Vec::new());
        for (key, (_, text)) in &self.of_cluster {
            match self.in_force.set(key, text) {
                Ok(()) => self.from_cluster.push(key.clone()),
                Err(error) => errors.push(error),
            }
        }
        errors.extend(self.of_node.iter().filter_map(|(key, text)| self.in_force.set(key, text).err()));
        errors.iter().map(|error| format!("{error:#}")).collect()
    }
}
