// What family.rs calls. Each function throws RocksDB's message if it fails.
#pragma once

#include <cstdint>

#include "rust/cxx.h"

struct rocksdb_t;
struct rocksdb_column_family_handle_t;

namespace starling::tiers {

struct SortedFile;
enum class Outcome : uint8_t;
using Family = rocksdb_column_family_handle_t;

rust::Vec<SortedFile> list_files(rocksdb_t* db, Family* family);
Outcome compact(rocksdb_t* db, Family* family, rust::Slice<const uint64_t> files, size_t level, uint64_t file_bytes);
bool release_reservation(rocksdb_t* db, uint64_t bytes);
void abort_compactions(rocksdb_t* db);
void resume_compactions(rocksdb_t* db);
void set_background_jobs(rocksdb_t* db, int32_t jobs);
uint64_t reserved_bytes(rocksdb_t* db);

}  // namespace starling::tiers
