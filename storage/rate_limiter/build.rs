//! Compiles the part in C++ against the headers of the RocksDB that is linked.

fn main() -> Result<(), String> {
    let rocksdb = starling_shim_build::checked_sources()?;
    cxx_build::bridge("src/lib.rs")
        .file("src/limiter.cc")
        .include(rocksdb.join("include"))
        .std("c++23")
        .flag_if_supported("-Wno-unused-parameter")
        .compile("starling_rate_limiter");
    for source in ["src/lib.rs", "src/limiter.cc", "src/limiter.h"] {
        println!("cargo:rerun-if-changed={source}");
    }
    Ok(())
}
