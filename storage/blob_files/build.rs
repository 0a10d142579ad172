//! Compiles the part in C++ against the headers of the RocksDB that is linked.

fn main() -> Result<(), String> {
    let rocksdb = starling_shim_build::checked_sources()?;
    cxx_build::bridge("src/lib.rs")
        .file("src/blobs.cc")
        .include(rocksdb.join("include"))
        .std("c++23")
        .flag_if_supported("-Wno-unused-parameter")
        // GCC suspects the constructors of the vectors that cxx generates.
        .flag_if_supported("-Wno-maybe-uninitialized")
        .compile("starling_blob_files");
    println!("cargo:rerun-if-changed=src");
    Ok(())
}
