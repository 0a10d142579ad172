//! Compiles the part in C++ against the headers of the RocksDB that is linked.

fn main() -> Result<(), String> {
    let rocksdb = starling_shim_build::checked_sources()?;
    cxx_build::bridge("src/family.rs")
        .file("src/family.cc")
        .include(&rocksdb)
        .include(rocksdb.join("include"))
        // The private headers need the definitions with which RocksDB was compiled.
        .define("NDEBUG", "1")
        .define("ROCKSDB_PLATFORM_POSIX", None)
        .std("c++23")
        .warnings(false)
        .compile("starling_tiers");
    println!("cargo:rerun-if-changed=src");
    Ok(())
}
