//! Checks at build time that RocksDB is what the C++ shims assume, so that an upgrade fails loudly.
//!
//! The compiler checks the classes that the shims derive from, also in the private and experimental headers. It cannot
//! check the copied structs, the layouts of files, or the wording of errors. So those are looked up in RocksDB's sources.
#![doc(hidden)]

use std::path::{Path, PathBuf};
use std::{env, fs};

/// A piece of RocksDB's source text that Starling relies on.
struct Assumption {
    file: &'static str,
    /// Compared without white space.
    text: &'static str,
    /// What to review if the text is gone.
    user: &'static str,
}

const NEW_VERSION: &str =
    "RocksDB's HISTORY.md. Run `make test` and `make test-slow`, and then enter the new version in storage/shim_build";
const BLOB_FILES: &str = "storage/blob_files/src/blobs.cc";
const TIERS: &str = "storage/tiers/src/family.cc";
const DAMAGED_BLOCKS: &str = "storage/src/engine/rocks/damaged_blocks.rs";
const BLOB_FORMAT: &str = "db/blob/blob_log_format.h";
const BLOCK_READER: &str = "table/block_based/reader_common.cc";

const ASSUMPTIONS: [Assumption; 14] = [
    Assumption { file: "include/rocksdb/version.h", text: "MAJOR 11 #define ROCKSDB_MINOR 8 #", user: NEW_VERSION },
    Assumption { file: BLOB_FORMAT, text: "BlobLogHeader { static constexpr size_t kSize = 30;", user: BLOB_FILES },
    Assumption { file: BLOB_FORMAT, text: "BlobLogFooter { static constexpr size_t kSize = 32;", user: BLOB_FILES },
    Assumption { file: BLOB_FORMAT, text: "kHeaderSize = 32;", user: BLOB_FILES },
    Assumption {
        file: "db/blob/blob_index.h",
        text: "(Type::kBlob)); PutVarint64(dst, file_number); PutVarint64(dst, offset); PutVarint64(dst, size);",
        user: BLOB_FILES,
    },
    Assumption { file: BLOCK_READER, text: "\"block checksum mismatch: stored", user: DAMAGED_BLOCKS },
    Assumption { file: BLOCK_READER, text: "to_string(stored) + \", computed = \"", user: DAMAGED_BLOCKS },
    Assumption {
        file: BLOCK_READER,
        text: "to_string(offset) + \" size \" + std::to_string(block_size) + \", block_type = \"",
        user: DAMAGED_BLOCKS,
    },
    // A move keeps its reservation of disk space, so Starling gives that back.
    Assumption {
        file: "db/db_impl/db_impl_compaction_flush.cc",
        text: "c.reset(); bg_compaction_scheduled_--; if (bg_compaction_scheduled_ == 0) { bg_cv_.SignalAll(); } \
               MaybeScheduleFlushOrCompaction(); return status; } InitSnapshotContext(job_context);",
        user: TIERS,
    },
    Assumption {
        file: "file/sst_file_manager_impl.cc",
        text: "cur_compactions_reserved_size_ += size_added_by_compaction;",
        user: TIERS,
    },
    // An iterator asks its snapshot for nothing else.
    Assumption {
        file: "db/db_impl/db_impl.cc",
        text: "NewIteratorImpl(read_options, cfh, sv, (read_options.snapshot != nullptr) ? read_options.snapshot->GetSequenceNumber()",
        user: "storage/file_index/src/newest.cc",
    },
    // A spliced file only estimates its number of entries, and relies on this exception from the count.
    Assumption {
        file: "db/compaction/compaction_job.cc",
        text: "->format_version < 5",
        user: "storage/splice/src/splicer.rs",
    },
    Assumption {
        file: "util/crc32c.cc",
        text: "uint32_t Extend(uint32_t crc, const char* buf, size_t size) {",
        user: ".cargo/rocksdb/crc32c.cc",
    },
    Assumption {
        file: "util/compression.h",
        text: "#if defined(ZSTD_STATIC_LINKING_ONLY) #define ROCKSDB_ZSTD_DDICT",
        user: ".cargo/rocksdb/compile",
    },
];

/// The directory of RocksDB's sources, for the build script of a crate with shims in `src`.
///
/// # Errors
/// If an assumption is false, or a file cannot be read.
pub fn checked_sources() -> Result<PathBuf, String> {
    // Set by librocksdb-sys, which has the sources.
    let manifest =
        env::var_os("DEP_ROCKSDB_CARGO_MANIFEST_DIR").ok_or("the crate does not depend on librocksdb-sys")?;
    let rocksdb = Path::new(&manifest).join("rocksdb");
    ASSUMPTIONS.iter().try_for_each(|assumption| assumption.check(&read(&rocksdb.join(assumption.file))?))?;
    let c_api = read(&rocksdb.join("db/c.cc"))?;
    for entry in fs::read_dir("src").map_err(|error| format!("cannot list src: {error}"))? {
        let path = entry.map_err(|error| format!("cannot list src: {error}"))?.path();
        if path.extension().is_some_and(|extension| extension == "cc" || extension == "h")
            && let Some(name) = changed_struct(&read(&path)?, &c_api)
        {
            return Err(format!("{name} in {} differs from its original in RocksDB's db/c.cc", path.display()));
        }
    }
    Ok(rocksdb)
}

fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

/// C++ without comments, white space and the namespace of RocksDB.
fn compact(code: &str) -> String {
    let mut parts = code.split("/*");
    let first = parts.next().unwrap_or_default();
    let rest = parts.map(|part| part.split_once("*/").map_or(part, |(_, after)| after));
    let lines = std::iter::once(first).chain(rest).flat_map(str::lines);
    let words = lines.map(|line| line.split_once("//").map_or(line, |(code, _)| code)).flat_map(str::split_whitespace);
    String::from_iter(words).replace("rocksdb::", "")
}

impl Assumption {
    fn check(&self, source: &str) -> Result<(), String> {
        match compact(source).contains(&compact(self.text)) {
            true => Ok(()),
            false => Err(format!("RocksDB's {} no longer has `{}`. Review {}", self.file, self.text, self.user)),
        }
    }
}

/// The name of the first struct that a shim has copied from the C API, and that is different there.
fn changed_struct(shim: &str, c_api: &str) -> Option<String> {
    let (shim, c_api) = (compact(shim), compact(c_api));
    shim.match_indices("structrocksdb_").find_map(|(start, _)| {
        let (name, fields) = shim[start + "struct".len()..].split_once('{').filter(|(name, _)| !name.contains(';'))?;
        let (fields, _) = fields.split_once('}')?;
        (!c_api.contains(&format!("struct{name}{{{fields}}};"))).then(|| name.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copied_struct_must_have_the_fields_of_its_original() {
        let shim =
            "struct rocksdb_t;\n// A copy.\nstruct rocksdb_env_t {\n  rocksdb::Env* rep;\n  bool is_default;\n};";
        assert_eq!(changed_struct(shim, "struct rocksdb_env_t { Env* rep; bool is_default; /* a note */ };"), None);
        for changed in ["bool is_default; Env* rep;", "Env* rep; bool is_default; int more;", "Env* rep;"] {
            let c_api = format!("struct rocksdb_env_t {{ {changed} }};");
            assert_eq!(changed_struct(shim, &c_api).as_deref(), Some("rocksdb_env_t"), "{changed}");
        }
    }

    #[test]
    fn another_version_stops_the_build() {
        let check = |minor: u32| {
            ASSUMPTIONS[0].check(&format!("#define ROCKSDB_MAJOR 11\n#define ROCKSDB_MINOR {minor}\n#define"))
        };
        assert_eq!(check(8), Ok(()));
        assert!([9, 80].into_iter().all(|minor| check(minor).is_err_and(|error| error.contains("HISTORY.md"))));
    }
}
