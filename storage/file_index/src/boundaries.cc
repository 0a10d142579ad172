// Decides where the blocks and the files of RocksDB end.

#include "starling-file-index/src/boundaries.h"

#include <memory>
#include <string>

#include "rocksdb/comparator.h"
#include "rocksdb/flush_block_policy.h"
#include "rocksdb/options.h"
#include "rocksdb/sst_partitioner.h"
#include "rocksdb/table.h"
#include "starling-file-index/src/raw_options.h"

namespace starling {
namespace {

using rocksdb::BlockBasedTableOptions;
using rocksdb::BlockBuilder;
using rocksdb::FlushBlockBySizePolicyFactory;
using rocksdb::FlushBlockPolicy;
using rocksdb::Slice;

// RocksDB appends a sequence number and a type to each key.
constexpr size_t kKeyTrailerBytes = 8;

// Upper bound for the size of the keys in the index of the file that this thread writes. RocksDB does not tell a partitioner that
// size, but a compaction writes one file at a time, and calls the block policy and the partitioner on the same thread.
thread_local size_t index_bytes = 0;

// Ends a block where RocksDB would, unless the block is too small for the key that the index would get.
class BlockPolicy : public DelayedBlockPolicy {
 public:
  BlockPolicy(const BlockBasedTableOptions& options, const BlockBuilder& block, size_t block_bytes_per_index_byte)
      : block_(block),
        by_size_(FlushBlockBySizePolicyFactory().NewFlushBlockPolicy(options, block)),
        block_bytes_per_index_byte_(block_bytes_per_index_byte),
        short_key_bytes_max_(options.block_size / block_bytes_per_index_byte) {
    index_bytes = 0;
  }

  bool UpdateUnless(bool must_grow, const Slice& key, const Slice& value) override {
    const Slice user_key(key.data(), key.size() - kKeyTrailerBytes);
    bool ends = !must_grow && by_size_->Update(key, value);
    if (ends && index_key_bytes_ > short_key_bytes_max_) {
      // The index gets only as much of the block's last key as separates it from the next key.
      rocksdb::BytewiseComparator()->FindShortestSeparator(&long_key_, user_key);
      index_key_bytes_ = long_key_.size();
      ends = HasReached(index_key_bytes_ * block_bytes_per_index_byte_, key, value);
    }
    if (ends) {
      index_bytes += index_key_bytes_;
    }
    index_key_bytes_ = user_key.size();
    if (index_key_bytes_ > short_key_bytes_max_) {
      long_key_.assign(user_key.data(), user_key.size());
    }
    return ends;
  }

 private:
  // Whether the block has at least this size. RocksDB publishes the size of a block only through its own policy.
  bool HasReached(size_t bytes, const Slice& key, const Slice& value) const {
    const std::unique_ptr<FlushBlockPolicy> policy(
        FlushBlockBySizePolicyFactory::NewFlushBlockPolicy(bytes, /*deviation=*/0, block_));
    return policy->Update(key, value);
  }

  const BlockBuilder& block_;
  const std::unique_ptr<FlushBlockPolicy> by_size_;
  const size_t block_bytes_per_index_byte_;
  // A block of the normal size is large enough for keys up to this size.
  const size_t short_key_bytes_max_;
  // Upper bound for the size of the key that the index gets if the block ends now.
  size_t index_key_bytes_ = 0;
  // The block's last key, if that key is not short.
  std::string long_key_;
};

class BlockPolicyFactory : public rocksdb::FlushBlockPolicyFactory {
 public:
  explicit BlockPolicyFactory(size_t block_bytes_per_index_byte) : block_bytes_per_index_byte_(block_bytes_per_index_byte) {}

  const char* Name() const override { return "starling.blocks"; }

  FlushBlockPolicy* NewFlushBlockPolicy(const BlockBasedTableOptions& options, const BlockBuilder& block) const override {
    return new BlockPolicy(options, block, block_bytes_per_index_byte_);
  }

 private:
  const size_t block_bytes_per_index_byte_;
};

// Ends the file of a compaction when its index is full.
class Partitioner : public rocksdb::SstPartitioner {
 public:
  explicit Partitioner(size_t index_bytes_max) : index_bytes_max_(index_bytes_max) {}

  const char* Name() const override { return "starling.files"; }

  rocksdb::PartitionerResult ShouldPartition(const rocksdb::PartitionerRequest& request) override {
    const bool ends = index_bytes >= index_bytes_max_ && *request.prev_user_key != *request.current_user_key;
    return ends ? rocksdb::kRequired : rocksdb::kNotRequired;
  }

  bool CanDoTrivialMove(const Slice&, const Slice&) override { return true; }

 private:
  const size_t index_bytes_max_;
};

class PartitionerFactory : public rocksdb::SstPartitionerFactory {
 public:
  explicit PartitionerFactory(size_t index_bytes_max) : index_bytes_max_(index_bytes_max) {}

  const char* Name() const override { return "starling.files"; }

  std::unique_ptr<rocksdb::SstPartitioner> CreatePartitioner(const rocksdb::SstPartitioner::Context&) const override {
    return std::make_unique<Partitioner>(index_bytes_max_);
  }

 private:
  const size_t index_bytes_max_;
};

}  // namespace

void limit_index(rocksdb_options_t* options, size_t block_bytes_per_index_byte, size_t index_bytes_max) {
  const auto* current = options->rep.table_factory->GetOptions<BlockBasedTableOptions>();
  if (current == nullptr) {
    // Other table formats have no blocks.
    return;
  }
  BlockBasedTableOptions blocks = *current;
  blocks.flush_block_policy_factory = std::make_shared<BlockPolicyFactory>(block_bytes_per_index_byte);
  options->rep.table_factory.reset(rocksdb::NewBlockBasedTableFactory(blocks));
  options->rep.sst_partitioner_factory = std::make_shared<PartitionerFactory>(index_bytes_max);
}

}  // namespace starling
