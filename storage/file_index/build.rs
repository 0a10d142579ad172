//! Compiles the part in C++ against the headers of the RocksDB that is linked.

fn main() -> Result<(), String> {
    let rocksdb = starling_shim_build::checked_sources()?;
    cxx_build::bridges(["src/lib.rs", "src/compression.rs", "src/newest.rs", "src/rows.rs", "src/single_file.rs"])
        .files(["src/boundaries.cc", "src/compression.cc", "src/row_boundaries.cc", "src/row_compression.cc"])
        .files(["src/newest.cc", "src/row_filters.cc", "src/single_file.cc"])
        .include(&rocksdb)
        .include(rocksdb.join("include"))
        .std("c++23")
        .flag_if_supported("-Wno-unused-parameter")
        .compile("starling_file_index");
    println!("cargo:rerun-if-changed=src");
    Ok(())
}
