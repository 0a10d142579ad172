//! The compressed blocks that a new replica gets from its source.

use starling_splice::{Extent, LastFilter, Splicer};

const PREFIX: [u8; 8] = *b"new name";

pub fn run(bytes: &[u8]) {
    let Ok(extent) = Extent::decode(bytes) else { return };
    _ = extent.for_each_row(PREFIX, |key, _| assert!(key.starts_with(&PREFIX), "a row of another table"));
    if extent.bounds(PREFIX).is_ok() {
        let mut splicer = Splicer::new(std::io::sink(), PREFIX, &extent, LastFilter::default());
        splicer.add(&extent).and_then(|()| splicer.finish()).expect("an accepted extent makes a file");
    }
}
