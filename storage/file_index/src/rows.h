// What rows.rs calls.
#pragma once

#include <cstdint>
#include <memory>

#include "rocksdb/slice.h"
#include "rust/cxx.h"

struct rocksdb_options_t;

namespace starling {

// A key begins with the ids of its table, and of its incarnation or window.
constexpr size_t kTableBytes = 8;

struct TableRules;
using SharedRules = std::shared_ptr<rust::Box<TableRules>>;

inline rust::Slice<const uint8_t> Bytes(const rocksdb::Slice& slice) {
  return {reinterpret_cast<const uint8_t*>(slice.data()), slice.size()};
}

void cut_rows(rocksdb_options_t* options, rust::Box<TableRules> rules);
void read_renamed_filters(rocksdb_options_t* options);
void compress_rows(rocksdb_options_t* options, rust::Box<TableRules> rules);

}  // namespace starling
