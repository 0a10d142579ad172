// Decides where the blocks and the files of rows end. It adds to the rules of boundaries.cc.

#include <algorithm>
#include <optional>
#include <string>

#include "rocksdb/flush_block_policy.h"
#include "rocksdb/sst_partitioner.h"
#include "rocksdb/table.h"
#include "starling-file-index/src/boundaries.h"
#include "starling-file-index/src/raw_options.h"
#include "starling-file-index/src/rows.rs.h"

namespace starling {
namespace {

using rocksdb::BlockBasedTableOptions;
using rocksdb::FlushBlockPolicy;
using rocksdb::Slice;
using rocksdb::SstPartitioner;

// Partitions are wide if they have this many rows in a block, on average.
constexpr size_t kWideRowsMin = 4;
// Larger rows gain little from columns, so they keep their small blocks. A row with many columns may be three times as large.
constexpr size_t kWideRowBytesMax = 512;
constexpr size_t kColumnBytesMax = 64;
// A file's filter needs 8 bytes of memory for each row while it is built, and rows that are stored by column fill a file slowly.
constexpr size_t kFileRowsMax = 3'000'000;
// A file of this size ends where the next token is a 512th of the ring away. Such a gap is usually the range of another node. If that range is
// streamed here later, its files fit in between, and need no compaction.
constexpr uint64_t kFileBytesBeforeGap = 4 << 20;
constexpr int kGapMin = (1 << 16) / 512;

// The rows in the file that this thread writes. boundaries.cc explains why that works.
thread_local size_t file_rows = 0;

Slice TableOf(const Slice& key) { return Slice(key.data(), std::min(key.size(), kTableBytes)); }

bool CrossesWindow(const Slice& first, const Slice& last) {
  return TableOf(first) != TableOf(last) && (is_in_window(Bytes(first)) || is_in_window(Bytes(last)));
}

// The upper 16 bits of a key's token.
int TokenOf(const Slice& key) { return key.size() < kTableBytes + 2 ? 0 : Bytes(key)[kTableBytes] << 8 | Bytes(key)[kTableBytes + 1]; }

class RowBlocks : public FlushBlockPolicy {
 public:
  RowBlocks(FlushBlockPolicy* usual, SharedRules rules) : usual_(static_cast<DelayedBlockPolicy*>(usual)), rules_(std::move(rules)) {
    file_rows = 0;
  }

  // Returns whether the block ends before this entry.
  bool Update(const Slice& key, const Slice& value) override {
    const bool begins_table = TableOf(key) != Slice(table_);
    const bool begins_partition = begins_table || (rule_.wide_block_bytes > 0 && !key.starts_with(partition_));
    bool ends = usual_->UpdateUnless(!begins_table && MayGrow(begins_partition, value), key, value);
    if (begins_table) {
      const TableRule next = (*rules_)->rule_of(Bytes(key));
      ends |= rows_ > 0 && (next != rule_ || next.wide_block_bytes > 0);
      rule_ = next;
      table_ = TableOf(key).ToString();
    }
    if (ends) {
      rows_ = partitions_ = bytes_ = allowed_bytes_ = 0;
    }
    if (begins_partition) {
      partition_.assign(key.data(), partition_length(Bytes(key)));
    }
    const bool shares_partition = rule_.wide_block_bytes > 0 && !begins_partition;
    partitions_ += !shares_partition || rows_ == 0;
    bytes_ += key.size() + value.size() - (shares_partition ? partition_.size() : 0);
    const bool is_large = rule_.wide_block_bytes > 0 && value.size() > kWideRowBytesMax / 2;
    const size_t columns = is_large ? column_count(Bytes(value)) : 0;
    allowed_bytes_ += std::clamp(columns * kColumnBytesMax, kWideRowBytesMax, 3 * kWideRowBytesMax);
    ++rows_;
    ++file_rows;
    return ends;
  }

 private:
  // Whether the table's rule wants this entry in the block, even if the block has the usual size.
  bool MayGrow(bool begins_partition, const Slice& value) const {
    // Fewer than four large rows fill a block of the usual size.
    const bool has_many_rows = rows_ >= kWideRowsMin * partitions_ || (partitions_ == 1 && rows_ > 1 && !begins_partition);
    const bool is_wide = has_many_rows && bytes_ <= allowed_bytes_;
    // A block that ends with its partition spares the next partition's reads a block.
    const size_t wide_bytes = rule_.wide_block_bytes / (begins_partition ? 2 : 1);
    return bytes_ + value.size() < std::max(rule_.block_bytes, is_wide ? wide_bytes : 0);
  }

  const std::unique_ptr<DelayedBlockPolicy> usual_;
  const SharedRules rules_;
  TableRule rule_{};
  std::string table_;
  std::string partition_;
  // The content of the present block.
  size_t rows_ = 0;
  size_t partitions_ = 0;
  size_t bytes_ = 0;
  size_t allowed_bytes_ = 0;
};

class RowBlocksFactory : public rocksdb::FlushBlockPolicyFactory {
 public:
  RowBlocksFactory(std::shared_ptr<FlushBlockPolicyFactory> usual, SharedRules rules)
      : usual_(std::move(usual)), rules_(std::move(rules)) {}

  const char* Name() const override { return usual_->Name(); }

  FlushBlockPolicy* NewFlushBlockPolicy(const BlockBasedTableOptions& options, const rocksdb::BlockBuilder& block) const override {
    return new RowBlocks(usual_->NewFlushBlockPolicy(options, block), rules_);
  }

 private:
  const std::shared_ptr<FlushBlockPolicyFactory> usual_;
  const SharedRules rules_;
};

class RowFiles : public SstPartitioner {
 public:
  RowFiles(std::unique_ptr<SstPartitioner> usual, SharedRules rules) : usual_(std::move(usual)), rules_(std::move(rules)) {}

  const char* Name() const override { return usual_->Name(); }

  rocksdb::PartitionerResult ShouldPartition(const rocksdb::PartitionerRequest& request) override {
    const Slice &last = *request.prev_user_key, &next = *request.current_user_key;
    const bool is_gap = request.current_output_file_size >= kFileBytesBeforeGap && TokenOf(next) - TokenOf(last) >= kGapMin;
    const bool ends = CrossesBoundary(last, next) || is_gap || CrossesWindow(last, next) || (file_rows >= kFileRowsMax && last != next);
    return ends ? rocksdb::kRequired : usual_->ShouldPartition(request);
  }

  bool CanDoTrivialMove(const Slice& first, const Slice& last) override { return !CrossesWindow(first, last); }

 private:
  // RocksDB passes every key of a compaction, in ascending order.
  bool CrossesBoundary(const Slice& last, const Slice& next) {
    if (!boundary_) {
      const rust::Vec<uint8_t> key = (*rules_)->boundary_after(Bytes(last));
      boundary_.emplace(key.begin(), key.end());
    }
    const bool crosses = !boundary_->empty() && next.compare(*boundary_) >= 0;
    if (crosses) {
      boundary_.reset();
    }
    return crosses;
  }

  const std::unique_ptr<SstPartitioner> usual_;
  const SharedRules rules_;
  // The start of the next slice of the tiers, once it is looked up.
  std::optional<std::string> boundary_;
};

class RowFilesFactory : public rocksdb::SstPartitionerFactory {
 public:
  RowFilesFactory(std::shared_ptr<SstPartitionerFactory> usual, SharedRules rules) : usual_(std::move(usual)), rules_(std::move(rules)) {}

  const char* Name() const override { return usual_->Name(); }

  std::unique_ptr<SstPartitioner> CreatePartitioner(const SstPartitioner::Context& context) const override {
    return std::make_unique<RowFiles>(usual_->CreatePartitioner(context), rules_);
  }

 private:
  const std::shared_ptr<SstPartitionerFactory> usual_;
  const SharedRules rules_;
};

}  // namespace

void cut_rows(rocksdb_options_t* options, rust::Box<TableRules> rules) {
  const auto* current = options->rep.table_factory->GetOptions<BlockBasedTableOptions>();
  if (current == nullptr) {
    // Other table formats have no blocks.
    return;
  }
  BlockBasedTableOptions blocks = *current;
  const SharedRules shared = std::make_shared<rust::Box<TableRules>>(std::move(rules));
  blocks.flush_block_policy_factory = std::make_shared<RowBlocksFactory>(blocks.flush_block_policy_factory, shared);
  options->rep.table_factory.reset(rocksdb::NewBlockBasedTableFactory(blocks));
  options->rep.sst_partitioner_factory = std::make_shared<RowFilesFactory>(options->rep.sst_partitioner_factory, shared);
}

}  // namespace starling
