//! The settings of the whole cluster. The log stores their texts, and each node interprets them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use starling_catalog::auth::RolesDelta;
use starling_catalog::auth::service_levels::ServiceLevels;
use starling_cql_lite::protocol::error::CqlError;

use super::Metadata;
use super::change::{Adoption, ChangeRequest, Refusal, TOO_OLD};
use super::entry::{Change, RolesChange};

/// Number of former values that are kept for each setting.
const REPLACED_MAX: usize = 16;

/// The metadata's fields since format version 8. The released [`Metadata`] cannot get fields, so they are stored within its last field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LaterFields {
    settings: BTreeMap<String, (u64, String)>,
    /// The former values of each setting, the latest last. Each has the time of its end, in milliseconds since 1970.
    replaced: BTreeMap<String, Vec<(i64, String)>>,
    pub(super) service_levels: ServiceLevels,
}

impl Metadata {
    /// The settings of the whole cluster by key, each with the epoch in which it was set.
    #[doc(hidden)]
    pub fn settings(&self) -> &BTreeMap<String, (u64, String)> {
        &self.accepted_clocks.1.settings
    }

    /// The cluster's values of a setting from a time on, which is in milliseconds since 1970.
    #[doc(hidden)]
    pub fn setting_since(&self, key: &str, since_ms: i64) -> Vec<&str> {
        let replaced =
            self.accepted_clocks.1.replaced.get(key).into_iter().flatten().filter(|(at_ms, _)| *at_ms >= since_ms);
        replaced.map(|(_, text)| text.as_str()).chain(self.settings().get(key).map(|(_, text)| text.as_str())).collect()
    }

    pub(super) fn note_replaced_settings(&mut self, before: &Metadata, at_ms: i64) {
        let LaterFields { settings, replaced, .. } = &mut self.accepted_clocks.1;
        for (key, (_, text)) in before.settings() {
            if settings.get(key).is_none_or(|(_, new)| new != text) {
                let former = replaced.entry(key.clone()).or_default();
                former.push((at_ms, text.clone()));
                former.drain(..former.len().saturating_sub(REPLACED_MAX));
            }
        }
    }

    pub(super) fn change_settings(&mut self, delta: &RolesDelta) {
        let settings = &mut self.accepted_clocks.1.settings;
        for (key, text) in delta.settings() {
            match text {
                Some(text) => settings.insert(key.clone(), (self.position.epoch, text.clone())),
                None => settings.remove(key),
            };
        }
    }
}

impl ChangeRequest {
    /// Changes a setting on all nodes, or resets it with `None`. The caller has checked the value. The requester is told which members have not
    /// adopted the change.
    #[doc(hidden)]
    pub fn setting(key: String, text: Option<String>) -> Self {
        let summary = text.as_ref().map_or_else(|| format!("{key} is reset"), |text| format!("{key} is {text}"));
        let mut request = ChangeRequest::new(summary, move |metadata| {
            if metadata.format_version.number() < 8 {
                return Err(Refusal::Invalid(CqlError::Invalid(format!(
                    "the cluster cannot keep settings yet: {TOO_OLD}"
                ))));
            }
            let roles = RolesDelta::of_setting(key.clone(), text.clone());
            Ok(Some(Change::Roles(RolesChange { roles, ..RolesChange::default() })))
        });
        request.adoption = Adoption::Reported;
        request
    }
}
