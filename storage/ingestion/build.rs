//! Compiles the part in C++ against the headers of the RocksDB that is linked.

fn main() -> Result<(), String> {
    let rocksdb = starling_shim_build::checked_sources()?;
    cxx_build::bridge("src/lib.rs")
        .file("src/job.cc")
        .include(rocksdb.join("include"))
        .std("c++23")
        .warnings(false)
        .compile("starling_ingestion");
    println!("cargo:rerun-if-changed=src");
    Ok(())
}
