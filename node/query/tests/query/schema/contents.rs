//! The schema's version and its serialised form.

use starling_catalog::schema::Schema;
use starling_format::codec;
use starling_query::system::with_system;

use super::session::{Session, TABLES};

#[test]
fn the_version_tells_contents_apart() {
    let mut session = Session::new();
    let mut versions = vec![session.schema.fingerprint()];
    for cql in TABLES.iter().copied().chain([
        "ALTER TABLE t1 ADD b int",
        "ALTER TABLE t1 WITH comment = 'x'",
        "ALTER TABLE t1 DROP b",
        "ALTER KEYSPACE ks WITH durable_writes = false",
    ]) {
        let before = session.schema.clone();
        session.run(cql);
        assert!(!session.schema.has_fingerprint_of(&before) && !before.has_fingerprint_of(&session.schema), "{cql}");
        versions.push(session.schema.fingerprint());
    }
    let count = versions.len();
    versions.sort();
    versions.dedup();
    assert_eq!(versions.len(), count);
    assert_eq!(with_system(&session.schema).fingerprint(), session.schema.fingerprint());
    let before = session.schema.clone();
    session.run("TRUNCATE t1");
    assert_eq!(session.schema.fingerprint(), before.fingerprint());
    assert!(with_system(&session.schema).has_fingerprint_of(&before));
}

#[test]
fn a_schema_survives_serialisation() {
    let mut session = Session::new();
    for cql in TABLES {
        session.run(cql);
    }
    session.run("TRUNCATE t1");
    let bytes = codec::encode(&with_system(&session.schema)).unwrap();
    assert_eq!(codec::decode::<Schema>(&bytes).unwrap(), session.schema);
    for cut in 0..bytes.len() {
        assert!(codec::decode::<Schema>(&bytes[..cut]).is_err());
    }
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x15;
        // Any answer will do, as long as it is one.
        let _ = codec::decode::<Schema>(&damaged);
    }
}
