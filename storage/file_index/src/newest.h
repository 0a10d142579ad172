// What newest.rs calls.
#pragma once

#include <cstdint>

#include "rust/cxx.h"

struct rocksdb_t;
struct rocksdb_options_t;
struct rocksdb_column_family_handle_t;

namespace starling {

struct Probe;
using ByteSlice = rust::Slice<const uint8_t>;

void record_newest(rocksdb_options_t* options, rust::Fn<int64_t(ByteSlice)> timestamp_of);
bool find_newer(rocksdb_t* db, rocksdb_column_family_handle_t* family, const Probe& probe, rust::Vec<uint8_t>& found);

}  // namespace starling
