// What lib.rs calls.
#pragma once

#include <cstddef>

#include "rocksdb/flush_block_policy.h"

struct rocksdb_options_t;

namespace starling {

// The class of the block policies that limit_index installs.
class DelayedBlockPolicy : public rocksdb::FlushBlockPolicy {
 public:
  // Returns whether the block ends before this entry. It never does if it `must_grow`.
  virtual bool UpdateUnless(bool must_grow, const rocksdb::Slice& key, const rocksdb::Slice& value) = 0;

  bool Update(const rocksdb::Slice& key, const rocksdb::Slice& value) final { return UpdateUnless(false, key, value); }
};

void limit_index(rocksdb_options_t* options, size_t block_bytes_per_index_byte, size_t index_bytes_max);

}  // namespace starling
