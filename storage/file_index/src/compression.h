// What compression.rs calls.
#pragma once

#include <cstddef>

struct rocksdb_options_t;

namespace starling {

void skip_incompressible(rocksdb_options_t* options, size_t patience, size_t dictionary_percent_max);

}  // namespace starling
