//! What nodes store of the log and send to each other, byte by byte, in every format version.
//!
//! `version-N.txt` holds what version N makes of the samples. A released one never changes: with it nodes read the disks and
//! the messages of that release.

#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

mod admin;
mod metadata;
mod names;
mod samples;
mod traces;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;
use starling_format::{FormatVersion, codec, record};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

/// Encodes values one after the other, and checks that they come back.
struct Encoder {
    version: FormatVersion,
    lines: Vec<String>,
}

impl Encoder {
    fn message<T: Serialize + DeserializeOwned + PartialEq + Debug>(&mut self, name: &str, value: &T) {
        let bytes = codec::encode_as(self.version, value).unwrap();
        assert_eq!(codec::decode_as::<T>(self.version, &bytes).unwrap(), *value, "{name}");
        self.lines.push(format!("{name} {}", hex(&bytes)));
    }

    fn record<T: Serialize + DeserializeOwned + PartialEq + Debug>(&mut self, name: &str, value: &T) {
        let bytes = record::encode(self.version, value).unwrap();
        assert_eq!(record::decode::<T>(&bytes).unwrap(), *value, "{name}");
        self.lines.push(format!("{name} {}", hex(&bytes)));
    }
}

fn encoded_in(version: FormatVersion) -> Vec<String> {
    let mut all = Encoder { version, lines: Vec::new() };
    all.record("metadata", &samples::metadata(version));
    samples::entries(version).iter().for_each(|(name, entry)| all.record(name, entry));
    all.record("acceptance", &samples::acceptance(version));
    samples::messages(version).iter().for_each(|(name, message)| all.message(name, message));
    if version.number() >= 8 {
        transactions::notes().iter().for_each(|note| all.record("note", note));
        all.record("stored result", &transactions::stored_result());
    }
    if version.number() >= 9 {
        transactions::later_notes().iter().for_each(|note| all.record("later note", note));
    }
    all.lines
}

#[test]
fn every_message_has_a_sample() {
    let sampled: BTreeSet<String> =
        samples::messages(FormatVersion::NEWEST).into_iter().map(|(name, _)| name).collect();
    let all: BTreeSet<String> = names::NAMES.iter().map(|name| (*name).to_owned()).collect();
    assert_eq!(sampled, all);
}

/// The newest format version that a release writes.
const NEWEST_RELEASED: u8 = 8;

/// With STARLING_BLESS set, the files of versions that are not released are written instead.
#[test]
fn every_version_is_still_written_and_read_as_it_was() {
    for number in FormatVersion::OLDEST.number()..=FormatVersion::NEWEST.number() {
        let version = FormatVersion::new(number).unwrap();
        let path =
            format!("{}/tests/assembly/formats/version-{version}.txt", std::env::var("CARGO_MANIFEST_DIR").unwrap());
        let encoded = encoded_in(version);
        if number > NEWEST_RELEASED && std::env::var_os("STARLING_BLESS").is_some() {
            std::fs::write(&path, encoded.join("\n") + "\n").unwrap();
        }
        let golden = std::fs::read_to_string(&path).unwrap();
        let count = encoded.len();
        for (now, before) in encoded.iter().zip(golden.lines()) {
            assert_eq!(
                now, before,
                "version {version} is not what it was: older nodes and disks would not be understood"
            );
        }
        assert_eq!(count, golden.lines().count(), "version {version}");
    }
}

/// Where versions differ is where fields were added: nothing else may move.
#[test]
fn versions_differ_only_in_what_was_added() {
    let newest: BTreeMap<String, String> = by_name(encoded_in(FormatVersion::NEWEST));
    let oldest: BTreeMap<String, String> = by_name(encoded_in(FormatVersion::OLDEST));
    let same = |name: &str| newest.get(name) == oldest.get(name);
    assert!(same("request mutate") && same("gossip syn") && same("log prepare"));
    assert!(!same("metadata") && !same("log snapshot"));
}

fn by_name(lines: Vec<String>) -> BTreeMap<String, String> {
    let split = |line: String| line.rsplit_once(' ').map(|(name, bytes)| (name.to_owned(), bytes.to_owned()));
    lines.into_iter().filter_map(split).collect()
}
