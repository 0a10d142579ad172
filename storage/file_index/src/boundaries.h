// What lib.rs calls.
#pragma once

#include <cstddef>

struct rocksdb_options_t;

namespace starling {

void limit_index(rocksdb_options_t* options, size_t block_bytes_per_index_byte, size_t index_bytes_max);

}  // namespace starling
