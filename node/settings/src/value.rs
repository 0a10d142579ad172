//! The types of settings: how their values are read and shown.

use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, bail};
use serde::de::DeserializeOwned;
use starling_catalog::system::Listing;

use super::Setting;
use super::list::{CommitlogSync, InternodeCompression, LogFormat};
use super::units::{Duration, Size};

/// A struct of settings, as declared with the macro `settings`.
pub trait Group: Default {
    /// Descriptions of the settings.
    fn declared() -> Vec<Setting>;
    /// Names and present values of the settings.
    fn values(&self) -> Listing;
    /// Checks that each value is within its allowed range.
    fn check_ranges(&self) -> Result<()>;
    /// Sets one setting from the text of an environment variable or flag; a list may have several texts.
    fn set(&mut self, key: &str, texts: &[OsString]) -> Result<()>;
}

/// A type that a setting can have.
pub trait Value: DeserializeOwned {
    /// Whether the type is a list.
    const IS_LIST: bool = false;

    /// Name of the type in the manual.
    fn kind() -> String;

    /// The value as it would be written in the file; `None` if it is not set.
    fn shown(&self) -> Option<String>;

    /// Parses the text of an environment variable or flag like a value in the file; a list may have several texts.
    fn read(texts: &[OsString]) -> Result<Self> {
        from_yaml(text_of(texts)?)
    }

    /// Descriptions of the settings in a group; empty for single values.
    fn parts() -> Vec<Setting> {
        Vec::new()
    }

    /// Names and present values of the settings in a group.
    fn shown_parts(&self) -> Listing {
        Listing::new()
    }
}

/// Parses YAML. An error has line and column, but does not quote the lines around them, which may contain a password.
pub fn from_yaml<T: DeserializeOwned>(text: &str) -> Result<T> {
    serde_saphyr::from_str(text).map_err(|error| anyhow!("{}", error.without_snippet()))
}

/// The one text of a value that has no list.
pub fn text_of(texts: &[OsString]) -> Result<&str> {
    single(texts)?.to_str().context("this is not UTF-8")
}

fn single(texts: &[OsString]) -> Result<&OsStr> {
    match texts {
        [text] => Ok(text),
        _ => bail!("this takes one value, not {}", texts.len()),
    }
}

/// Implements [`Value`] for types whose `Display` output is also the form in the file.
macro_rules! plain {
    ($($type:ty: $kind:literal),+) => {
        $(impl Value for $type {
            fn kind() -> String {
                $kind.into()
            }

            fn shown(&self) -> Option<String> {
                Some(self.to_string())
            }
        })+
    };
}

plain!(bool: "boolean", u8: "integer", u16: "integer", u32: "integer", f64: "number", Duration: "duration", Size: "size");

impl Value for String {
    fn kind() -> String {
        "text".into()
    }

    fn shown(&self) -> Option<String> {
        Some(self.clone())
    }

    fn read(texts: &[OsString]) -> Result<Self> {
        Ok(text_of(texts)?.to_owned())
    }
}

impl Value for PathBuf {
    fn kind() -> String {
        "path".into()
    }

    fn shown(&self) -> Option<String> {
        Some(self.display().to_string())
    }

    fn read(texts: &[OsString]) -> Result<Self> {
        Ok(single(texts)?.into())
    }
}

impl Value for IpAddr {
    fn kind() -> String {
        "IP address".into()
    }

    fn shown(&self) -> Option<String> {
        Some(self.to_string())
    }

    fn read(texts: &[OsString]) -> Result<Self> {
        Ok(text_of(texts)?.trim().parse()?)
    }
}

impl Value for CommitlogSync {
    fn kind() -> String {
        "`batch` or `periodic`".into()
    }

    fn shown(&self) -> Option<String> {
        Some(if *self == CommitlogSync::Batch { "batch" } else { "periodic" }.into())
    }
}

impl Value for InternodeCompression {
    fn kind() -> String {
        "`all`, `dc` or `none`".into()
    }

    fn shown(&self) -> Option<String> {
        Some(format!("{self:?}").to_lowercase())
    }
}

impl Value for LogFormat {
    fn kind() -> String {
        "`text` or `json`".into()
    }

    fn shown(&self) -> Option<String> {
        Some(if *self == LogFormat::Text { "text" } else { "json" }.into())
    }
}

impl<T: Value> Value for Option<T> {
    fn kind() -> String {
        T::kind()
    }

    fn shown(&self) -> Option<String> {
        self.as_ref().and_then(T::shown)
    }

    fn read(texts: &[OsString]) -> Result<Self> {
        let is_unset = ["", "~", "null"].iter().any(|unset| single(texts).is_ok_and(|text| text == *unset));
        if is_unset { Ok(None) } else { T::read(texts).map(Some) }
    }
}

impl<T: Value> Value for Vec<T> {
    const IS_LIST: bool = true;

    fn kind() -> String {
        format!("list ({})", T::kind())
    }

    fn shown(&self) -> Option<String> {
        Some(format!("[{}]", self.iter().filter_map(T::shown).collect::<Vec<_>>().join(", ")))
    }

    fn read(texts: &[OsString]) -> Result<Self> {
        texts.iter().map(|text| T::read(std::slice::from_ref(text))).collect()
    }
}

/// Minimum and maximum of a range as text.
pub fn ends<T: Value>(range: &RangeInclusive<T>) -> (String, String) {
    (range.start().shown().unwrap_or_default(), range.end().shown().unwrap_or_default())
}

/// Checks that a value is within its allowed range.
pub fn check_range<T: Display + PartialOrd>(key: &str, value: &T, range: &RangeInclusive<T>) -> Result<()> {
    if !range.contains(value) {
        bail!("{key} is {value}: it must be from {} to {}", range.start(), range.end());
    }
    Ok(())
}
