// What lib.rs calls. Each function throws RocksDB's message if it fails.
#pragma once

#include <cstdint>

#include "rust/cxx.h"

struct rocksdb_t;
struct rocksdb_options_t;
struct rocksdb_column_family_handle_t;

namespace starling::blobs {

struct BlobFile;
struct Blob;
struct FilesOfPrefix;
using Key = rust::Slice<const uint8_t>;
using Family = rocksdb_column_family_handle_t;

Family* create_family(rocksdb_t* db, const rocksdb_options_t* options, rust::Str name);
rust::Vec<BlobFile> list_files(rocksdb_t* db, Family* family);
rust::Vec<Blob> list_blobs(rocksdb_t* db, Family* family, Key first, Key last, rust::Slice<const uint64_t> files);
bool has_keys_in(rocksdb_t* db, rust::Str name, Key start, Key end);
rust::Vec<FilesOfPrefix> files_of_prefixes(rocksdb_t* db, Family* family);
bool compact(rocksdb_t* db, Family* family, Key first, Key last, rust::Slice<const Blob> moved);
void prepare(rocksdb_options_t* options, size_t prefix_bytes);
uint64_t bytes_of_prefix(rocksdb_t* db, Family* family, Key prefix, Key end);

}  // namespace starling::blobs
