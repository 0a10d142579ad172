//! A field that is added to the metadata: what was stored before opens, and an older release refuses what is stored after.

use serde::{Deserialize, Serialize};
use starling_cluster::{Metadata, StoredLog, StoredLogError, journal};
use starling_format::{FormatVersion, Since, record};

use super::samples;

const NEXT: FormatVersion = FormatVersion::new(FormatVersion::NEWEST.number() + 1).unwrap();

/// The metadata with a field more than today's, as a next release would have it.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct NextMetadata {
    today: Metadata,
    #[serde(with = "Since::<{ NEXT.number() }>")]
    roles: Vec<String>,
}

fn load(snapshot: Vec<u8>) -> Result<StoredLog, StoredLogError> {
    StoredLog::load([(journal::SNAPSHOT_KEY.to_vec(), snapshot)])
}

#[test]
fn a_snapshot_of_every_version_opens() {
    for version in [FormatVersion::OLDEST, FormatVersion::NEWEST] {
        let metadata = samples::metadata(version);
        let snapshot = record::encode(version, &metadata).unwrap();
        assert_eq!(load(snapshot).unwrap().metadata, Some(metadata));
    }
}

#[test]
fn a_field_can_be_added() {
    let today = samples::metadata(FormatVersion::NEWEST);
    // What today's release stored is read by the next one, without the field.
    let stored = record::encode(FormatVersion::NEWEST, &today).unwrap();
    let read: NextMetadata = record::decode_up_to(NEXT, &stored).unwrap();
    assert_eq!(read, NextMetadata { today: today.clone(), roles: Vec::new() });
    // What the next one stores while the cluster writes today's version is read by today's release: it can come back.
    let stored = record::encode(FormatVersion::NEWEST, &read).unwrap();
    assert_eq!(load(stored).unwrap().metadata, Some(today.clone()));
    // What it stores in its own version is refused, with both versions named.
    let stored = record::encode_up_to(NEXT, NEXT, &NextMetadata { today, roles: vec!["admin".into()] }).unwrap();
    let error = load(stored).unwrap_err();
    assert_eq!(error, StoredLogError::Newer { found: NEXT, newest: FormatVersion::NEWEST });
    assert_eq!(
        error.to_string(),
        format!(
            "this data directory was written by a newer release, in format version {NEXT}, and this release knows versions \
             up to {}: start the newer release again",
            FormatVersion::NEWEST
        )
    );
}
