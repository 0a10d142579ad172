//! Compiles the part in C++ against the headers of the RocksDB that is linked.

fn main() -> Result<(), String> {
    let rocksdb = starling_shim_build::checked_sources()?;
    cxx_build::bridge("src/environment.rs")
        .files(["src/environment.cc", "src/remote_files.cc", "src/watched_files.cc"])
        .include(rocksdb.join("include"))
        .std("c++23")
        .flag_if_supported("-Wno-unused-parameter")
        .compile("starling_encryption");
    for source in
        ["src/environment.rs", "src/environment.cc", "src/environment.h", "src/remote_files.cc", "src/watched_files.cc"]
    {
        println!("cargo:rerun-if-changed={source}");
    }
    Ok(())
}
