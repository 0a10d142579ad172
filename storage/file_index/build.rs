//! Compiles the part in C++ against the headers of the RocksDB that is linked.

use std::env::{self, VarError};
use std::path::Path;

fn main() -> Result<(), VarError> {
    // Set by librocksdb-sys, which has the sources.
    let rocksdb = env::var("DEP_ROCKSDB_CARGO_MANIFEST_DIR")?;
    cxx_build::bridges(["src/lib.rs", "src/compression.rs", "src/rows.rs", "src/single_file.rs"])
        .files(["src/boundaries.cc", "src/compression.cc", "src/row_boundaries.cc", "src/row_compression.cc"])
        .files(["src/row_filters.cc", "src/single_file.cc"])
        .include(Path::new(&rocksdb).join("rocksdb"))
        .include(Path::new(&rocksdb).join("rocksdb/include"))
        .std("c++20")
        .flag_if_supported("-Wno-unused-parameter")
        .compile("starling_file_index");
    println!("cargo:rerun-if-changed=src");
    Ok(())
}
