// What single_file.rs calls. Each function throws RocksDB's message if it fails.
#pragma once

#include "rust/cxx.h"

struct rocksdb_t;
struct rocksdb_column_family_handle_t;

namespace starling {

struct Scanned;

Scanned scan_file(rocksdb_t* db, rocksdb_column_family_handle_t* family, rust::Slice<const uint8_t> path,
                  rust::Slice<const uint8_t> after);
void rewrite_file(rocksdb_t* db, rocksdb_column_family_handle_t* family, rust::Str name, int32_t level);

}  // namespace starling
