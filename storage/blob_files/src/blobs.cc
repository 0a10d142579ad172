// The operations on blob files that RocksDB's C API lacks.

#include "starling-blob-files/src/blobs.h"

#include <map>
#include <stdexcept>
#include <string>

#include "rocksdb/db.h"
#include "rocksdb/table_properties.h"
#include "starling-blob-files/src/lib.rs.h"

// As in RocksDB's c.cc.
struct rocksdb_t {
  rocksdb::DB* rep;
};
struct rocksdb_options_t {
  rocksdb::Options rep;
};
struct rocksdb_column_family_handle_t {
  rocksdb::ColumnFamilyHandle* rep;
  bool immortal;
};

namespace starling::blobs {
namespace {

using rocksdb::Slice;
using rocksdb::Status;

void check(const Status& status) {
  if (!status.ok()) {
    throw std::runtime_error(status.ToString());
  }
}

Slice slice_of(Key key) { return {reinterpret_cast<const char*>(key.data()), key.size()}; }

std::string property_of(const Slice& prefix) { return "starling.blob_bytes." + prefix.ToString(true); }

// A reference to a blob has one byte for its type, and then three varints: the file, the offset and the size.
uint64_t size_of_blob(const Slice& reference) {
  uint64_t size = 0;
  for (size_t at = 1, field = 0, shift = 0; at < reference.size() && field < 3 && shift < 64; ++at) {
    const auto byte = static_cast<uint8_t>(reference[at]);
    if (field == 2) {
      size |= uint64_t{byte & 0x7Fu} << shift;
      shift += 7;
    }
    field += byte < 0x80;
  }
  return size;
}

// Adds up the sizes of a sorted file's blobs, for each prefix of their keys.
class Counter : public rocksdb::TablePropertiesCollector {
 public:
  explicit Counter(size_t prefix_bytes) : prefix_bytes_(prefix_bytes) {}

  const char* Name() const override { return "StarlingBlobBytes"; }

  Status AddUserKey(const Slice& key, const Slice& value, rocksdb::EntryType type, rocksdb::SequenceNumber, uint64_t) override {
    if (type == rocksdb::kEntryBlobIndex && key.size() >= prefix_bytes_) {
      sums_[std::string(key.data(), prefix_bytes_)] += key.size() + size_of_blob(value);
    }
    return Status::OK();
  }

  Status Finish(rocksdb::UserCollectedProperties* properties) override {
    for (const auto& [prefix, bytes] : sums_) {
      properties->emplace(property_of(prefix), std::to_string(bytes));
    }
    return Status::OK();
  }

  rocksdb::UserCollectedProperties GetReadableProperties() const override { return {}; }

 private:
  const size_t prefix_bytes_;
  std::map<std::string, uint64_t> sums_;
};

class CounterFactory : public rocksdb::TablePropertiesCollectorFactory {
 public:
  explicit CounterFactory(size_t prefix_bytes) : prefix_bytes_(prefix_bytes) {}

  const char* Name() const override { return "StarlingBlobBytes"; }

  rocksdb::TablePropertiesCollector* CreateTablePropertiesCollector(Context) override { return new Counter(prefix_bytes_); }

 private:
  const size_t prefix_bytes_;
};

}  // namespace

Family* create_family(rocksdb_t* db, const rocksdb_options_t* options, rust::Str name) {
  rocksdb::ColumnFamilyHandle* handle = nullptr;
  const Status status = db->rep->CreateColumnFamily(rocksdb::ColumnFamilyOptions(options->rep), std::string(name), &handle);
  // With a handle the family exists, and only the OPTIONS file was not written. No store reads that file.
  if (handle == nullptr) {
    throw std::runtime_error(status.ToString());
  }
  return new Family{handle, false};
}

rust::Vec<BlobFile> list_files(rocksdb_t* db, Family* family) {
  rocksdb::ColumnFamilyMetaData metadata;
  db->rep->GetColumnFamilyMetaData(family->rep, &metadata);
  rust::Vec<BlobFile> files;
  for (const auto& file : metadata.blob_files) {
    files.push_back({file.blob_file_number, file.total_blob_bytes - file.garbage_blob_bytes, file.garbage_blob_bytes});
  }
  return files;
}

bool compact(rocksdb_t* db, Family* family, Key first, Key last, double moved_share) {
  rocksdb::CompactRangeOptions options;
  options.exclusive_manual_compaction = false;
  options.bottommost_level_compaction = rocksdb::BottommostLevelCompaction::kForceOptimized;
  if (moved_share > 0) {
    options.blob_garbage_collection_policy = rocksdb::BlobGarbageCollectionPolicy::kForce;
    options.blob_garbage_collection_age_cutoff = moved_share;
  }
  const Slice begin = slice_of(first), end = slice_of(last);
  const Status status = db->rep->CompactRange(options, family->rep, first.empty() ? nullptr : &begin, last.empty() ? nullptr : &end);
  if (status.IsCompactionTooLarge()) {
    return false;
  }
  check(status);
  return true;
}

void count_by_prefix(rocksdb_options_t* options, size_t prefix_bytes) {
  options->rep.table_properties_collector_factories.push_back(std::make_shared<CounterFactory>(prefix_bytes));
}

uint64_t bytes_of_prefix(rocksdb_t* db, Family* family, Key prefix, Key end) {
  const rocksdb::Range range(slice_of(prefix), slice_of(end));
  rocksdb::TablePropertiesCollection files;
  check(db->rep->GetPropertiesOfTablesInRange(family->rep, &range, 1, &files));
  uint64_t bytes = 0;
  for (const auto& [name, file] : files) {
    const auto found = file->user_collected_properties.find(property_of(range.start));
    bytes += found == file->user_collected_properties.end() ? 0 : std::stoull(found->second);
  }
  return bytes;
}

}  // namespace starling::blobs
