// Records the newest timestamp of each large partition in a file's properties, and looks for keys in the other files.

#include "starling-file-index/src/newest.h"

#include <algorithm>
#include <charconv>
#include <memory>
#include <string>

#include "rocksdb/db.h"
#include "rocksdb/snapshot.h"
#include "rocksdb/table_properties.h"
#include "starling-file-index/src/newest.rs.h"
#include "starling-file-index/src/raw_options.h"
#include "starling-file-index/src/rows.rs.h"

// As in RocksDB's c.cc.
struct rocksdb_t {
  rocksdb::DB* rep;
};
struct rocksdb_column_family_handle_t {
  rocksdb::ColumnFamilyHandle* rep;
  bool immortal;
};

namespace starling {
namespace {

using rocksdb::Slice;
using rocksdb::Status;
using rocksdb::UserCollectedProperties;
using TimestampOf = rust::Fn<int64_t(ByteSlice)>;

// A smaller part of a partition is read quickly. Open files keep their properties in memory.
constexpr size_t kPartitionBytesMin = 1 << 20;
constexpr size_t kPrefixBytesMax = 1 << 10;

Slice SliceOf(ByteSlice bytes) { return Slice(reinterpret_cast<const char*>(bytes.data()), bytes.size()); }

std::string PropertyOf(const Slice& partition) { return "starling.newest." + partition.ToString(); }

class Newest : public rocksdb::TablePropertiesCollector {
 public:
  explicit Newest(TimestampOf timestamp_of) : timestamp_of_(timestamp_of) {}

  const char* Name() const override { return "starling.newest"; }

  Status AddUserKey(const Slice& key, const Slice& value, rocksdb::EntryType type, rocksdb::SequenceNumber, uint64_t) override {
    if (type == rocksdb::kEntryRangeDeletion) {
      // RocksDB passes these out of order.
      return Status::OK();
    }
    if (partition_.empty() || !key.starts_with(partition_)) {
      EndPartition();
      const size_t length = partition_length(Bytes(key));
      if (length == key.size() || length > kPrefixBytesMax) {
        return Status::OK();
      }
      partition_.assign(key.data(), length);
    }
    bytes_ += key.size() + value.size();
    if (type != rocksdb::kEntryDelete) {
      const bool is_row = type == rocksdb::kEntryPut || type == rocksdb::kEntryMerge;
      newest_ = std::max(newest_, is_row ? timestamp_of_(Bytes(value)) : INT64_MAX);
    }
    return Status::OK();
  }

  Status Finish(UserCollectedProperties* properties) override {
    EndPartition();
    properties->merge(recorded_);
    return Status::OK();
  }

  // RocksDB would log them, and they have keys of users.
  UserCollectedProperties GetReadableProperties() const override { return {}; }

 private:
  void EndPartition() {
    if (bytes_ >= kPartitionBytesMin) {
      recorded_.emplace(PropertyOf(partition_), std::to_string(newest_));
    }
    partition_.clear();
    bytes_ = 0;
    newest_ = INT64_MIN;
  }

  const TimestampOf timestamp_of_;
  UserCollectedProperties recorded_;
  std::string partition_;
  size_t bytes_ = 0;
  int64_t newest_ = INT64_MIN;
};

class NewestFactory : public rocksdb::TablePropertiesCollectorFactory {
 public:
  explicit NewestFactory(TimestampOf timestamp_of) : timestamp_of_(timestamp_of) {}

  const char* Name() const override { return "starling.newest"; }

  rocksdb::TablePropertiesCollector* CreateTablePropertiesCollector(Context) override { return new Newest(timestamp_of_); }

 private:
  const TimestampOf timestamp_of_;
};

// Stands for a snapshot of the caller, because the `rocksdb` crate reveals only its sequence number.
class SnapshotAt : public rocksdb::Snapshot {
 public:
  explicit SnapshotAt(rocksdb::SequenceNumber sequence) : sequence_(sequence) {}

  rocksdb::SequenceNumber GetSequenceNumber() const override { return sequence_; }
  int64_t GetUnixTime() const override { return 0; }
  uint64_t GetTimestamp() const override { return 0; }

 private:
  const rocksdb::SequenceNumber sequence_;
};

}  // namespace

void record_newest(rocksdb_options_t* options, TimestampOf timestamp_of) {
  options->rep.table_properties_collector_factories.push_back(std::make_shared<NewestFactory>(timestamp_of));
}

bool find_newer(rocksdb_t* db, rocksdb_column_family_handle_t* family, const Probe& probe, rust::Vec<uint8_t>& found) {
  const Slice start = SliceOf(probe.start), end = SliceOf(probe.end);
  const std::string property = PropertyOf(SliceOf(probe.partition));
  const SnapshotAt snapshot(probe.sequence);
  rocksdb::ReadOptions options;
  options.snapshot = &snapshot;
  options.iterate_lower_bound = &start;
  options.iterate_upper_bound = &end;
  options.total_order_seek = true;
  options.table_filter = [&](const rocksdb::TableProperties& file) {
    const auto recorded = file.user_collected_properties.find(property);
    int64_t newest = INT64_MAX;
    if (recorded != file.user_collected_properties.end()) {
      std::from_chars(recorded->second.data(), recorded->second.data() + recorded->second.size(), newest);
    }
    return newest > probe.timestamp_us;
  };
  options.max_skippable_internal_keys = 1'000;
  const std::unique_ptr<rocksdb::Iterator> keys(db->rep->NewIterator(options, family->rep));
  probe.is_reversed ? keys->SeekToLast() : keys->SeekToFirst();
  if (keys->Valid()) {
    std::copy_n(keys->key().data(), keys->key().size(), std::back_inserter(found));
  }
  return keys->status().ok();
}

}  // namespace starling
