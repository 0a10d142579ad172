// The operations on blob files that RocksDB's C API lacks.

#include "starling-blob-files/src/blobs.h"

#include <algorithm>
#include <map>
#include <mutex>
#include <set>
#include <sstream>
#include <stdexcept>
#include <string>

#include "rocksdb/compaction_filter.h"
#include "rocksdb/db.h"
#include "rocksdb/sst_file_reader.h"
#include "rocksdb/table_properties.h"
#include "rocksdb/utilities/types_util.h"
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

using rocksdb::CompactionFilter;
using rocksdb::Slice;
using rocksdb::Status;

void check(const Status& status) {
  if (!status.ok()) {
    throw std::runtime_error(status.ToString());
  }
}

Slice slice_of(Key key) { return {reinterpret_cast<const char*>(key.data()), key.size()}; }

constexpr std::string_view kProperty = "starling.blobs.";

std::string property_of(const Slice& prefix) { return std::string(kProperty) + prefix.ToString(true); }

// The blobs that one sorted file has for one prefix of keys.
struct Sum {
  uint64_t bytes = 0;
  uint64_t first_file = UINT64_MAX;
  uint64_t last_file = 0;
};

struct Reference {
  uint64_t file;
  uint64_t size;
};

// A reference to a blob has one byte for its type, and then three varints: the file, the offset and the size.
Reference parse_reference(const Slice& reference) {
  uint64_t fields[3] = {};
  for (size_t at = 1, field = 0, shift = 0; at < reference.size() && field < 3 && shift < 64; ++at) {
    const auto byte = static_cast<uint8_t>(reference[at]);
    fields[field] |= uint64_t{byte & 0x7Fu} << shift;
    shift = byte < 0x80 ? 0 : shift + 7;
    field += byte < 0x80;
  }
  return {fields[0], fields[2]};
}

// Has manual compactions write the blobs of some keys again, each once. No value changes, so a wrong key only costs time.
class Mover : public rocksdb::CompactionFilterFactory {
 public:
  static constexpr std::string_view kName = "StarlingBlobMover";

  const char* Name() const override { return kName.data(); }

  std::unique_ptr<CompactionFilter> CreateCompactionFilter(const CompactionFilter::Context& context) override {
    return context.is_manual_compaction ? std::make_unique<MovingFilter>(*this) : nullptr;
  }

  void set_keys(rust::Slice<const Blob> blobs) {
    const std::lock_guard lock(mutex_);
    keys_.clear();
    for (const Blob& blob : blobs) {
      keys_.emplace(reinterpret_cast<const char*>(blob.key.data()), blob.key.size());
    }
  }

 private:
  class MovingFilter : public CompactionFilter {
   public:
    explicit MovingFilter(Mover& mover) : mover_(mover) {}

    const char* Name() const override { return kName.data(); }

    // After kUndetermined, RocksDB reads the blob and calls FilterV2.
    Decision FilterBlobByKey(int, const Slice& key, std::string*, std::string*) const override {
      const std::lock_guard lock(mover_.mutex_);
      return mover_.keys_.erase(key.ToString()) > 0 ? Decision::kUndetermined : Decision::kKeep;
    }

    Decision FilterV2(int, const Slice&, ValueType, const Slice& value, std::string* new_value, std::string*) const override {
      new_value->assign(value.data(), value.size());
      return Decision::kChangeValue;
    }

   private:
    Mover& mover_;
  };

  std::mutex mutex_;
  std::set<std::string> keys_;
};

void set_moved_keys(rocksdb_t* db, Family* family, rust::Slice<const Blob> moved) {
  const auto factory = db->rep->GetOptions(family->rep).compaction_filter_factory;
  if (factory == nullptr || factory->Name() != Mover::kName) {
    throw std::runtime_error("the options of the column family were not prepared for moving blobs");
  }
  static_cast<Mover&>(*factory).set_keys(moved);
}

// Adds the blobs that one sorted file has in `files`, for the keys from `first` to `last`.
void add_blobs(rocksdb::SstFileReader& reader, Slice first, Slice last, rust::Slice<const uint64_t> files, rust::Vec<Blob>& blobs) {
  const auto entries = reader.NewTableIterator();
  std::string start;
  check(rocksdb::GetInternalKeyForSeek(first, rocksdb::BytewiseComparator(), &start));
  for (entries->Seek(start); entries->Valid(); entries->Next()) {
    rocksdb::ParsedEntryInfo entry;
    check(rocksdb::ParseEntry(entries->key(), rocksdb::BytewiseComparator(), &entry));
    if (entry.user_key.compare(last) > 0) {
      break;
    }
    const Reference reference = parse_reference(entries->value());
    if (entry.type == rocksdb::kEntryBlobIndex && std::binary_search(files.data(), files.data() + files.size(), reference.file)) {
      Blob blob{{}, reference.file, entry.user_key.size() + reference.size};
      std::copy_n(entry.user_key.data(), entry.user_key.size(), std::back_inserter(blob.key));
      blobs.push_back(std::move(blob));
    }
  }
  check(entries->status());
}

// Adds up the sizes of a sorted file's blobs, for each prefix of their keys.
class Counter : public rocksdb::TablePropertiesCollector {
 public:
  explicit Counter(size_t prefix_bytes) : prefix_bytes_(prefix_bytes) {}

  const char* Name() const override { return "StarlingBlobBytes"; }

  Status AddUserKey(const Slice& key, const Slice& value, rocksdb::EntryType type, rocksdb::SequenceNumber, uint64_t) override {
    if (type == rocksdb::kEntryBlobIndex && key.size() >= prefix_bytes_) {
      Sum& sum = sums_[std::string(key.data(), prefix_bytes_)];
      const auto [file, size] = parse_reference(value);
      sum = {sum.bytes + key.size() + size, std::min(sum.first_file, file), std::max(sum.last_file, file)};
    }
    return Status::OK();
  }

  Status Finish(rocksdb::UserCollectedProperties* properties) override {
    for (const auto& [prefix, sum] : sums_) {
      const std::string files = std::to_string(sum.first_file) + " " + std::to_string(sum.last_file);
      properties->emplace(property_of(prefix), std::to_string(sum.bytes) + " " + files);
    }
    return Status::OK();
  }

  rocksdb::UserCollectedProperties GetReadableProperties() const override { return {}; }

 private:
  const size_t prefix_bytes_;
  std::map<std::string, Sum> sums_;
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

rust::Vec<Blob> list_blobs(rocksdb_t* db, Family* family, Key first, Key last, rust::Slice<const uint64_t> files) {
  // The iterator keeps the present files on the disk.
  const std::unique_ptr<rocksdb::Iterator> pin(db->rep->NewIterator(rocksdb::ReadOptions(), family->rep));
  rocksdb::ColumnFamilyMetaData metadata;
  db->rep->GetColumnFamilyMetaData(family->rep, &metadata);
  rust::Vec<Blob> blobs;
  for (const auto& level : metadata.levels) {
    for (const auto& file : level.files) {
      if (slice_of(last).compare(file.smallestkey) < 0 || slice_of(first).compare(file.largestkey) > 0) {
        continue;
      }
      rocksdb::SstFileReader reader(db->rep->GetOptions(family->rep));
      const Status opened = reader.Open(file.directory + "/" + file.relative_filename);
      if (!opened.IsPathNotFound()) {
        check(opened);
        add_blobs(reader, slice_of(first), slice_of(last), files, blobs);
      }
    }
  }
  return blobs;
}

bool has_keys_in(rocksdb_t* db, rust::Str name, Key start, Key end) {
  // A blob file has a header, records and a footer. A record's header begins with the lengths of its key and its value.
  constexpr uint64_t kFileHeaderBytes = 30, kRecordHeaderBytes = 32, kFooterBytes = 32;
  const std::string path = db->rep->GetName() + "/" + std::string(name);
  std::unique_ptr<rocksdb::RandomAccessFile> file;
  uint64_t file_bytes = 0;
  check(db->rep->GetEnv()->GetFileSize(path, &file_bytes));
  check(db->rep->GetEnv()->NewRandomAccessFile(path, &file, rocksdb::EnvOptions()));
  std::string buffer(kRecordHeaderBytes + std::max(start.size(), end.size()), 0);
  for (uint64_t at = kFileHeaderBytes; at + kFooterBytes != file_bytes;) {
    Slice record;
    check(file->Read(at, buffer.size(), &record, buffer.data()));
    uint64_t lengths[2] = {};
    for (size_t byte = 0; byte < sizeof lengths && byte < record.size(); ++byte) {
      lengths[byte / 8] |= uint64_t{static_cast<uint8_t>(record[byte])} << (byte % 8 * 8);
    }
    if (record.size() < kRecordHeaderBytes || std::max(lengths[0], lengths[1]) > file_bytes) {
      check(Status::Corruption(path, "a blob does not end within its file"));
    }
    const Slice key(record.data() + kRecordHeaderBytes, std::min<uint64_t>(lengths[0], record.size() - kRecordHeaderBytes));
    if (key.compare(slice_of(start)) >= 0 && key.compare(slice_of(end)) < 0) {
      return true;
    }
    at += kRecordHeaderBytes + lengths[0] + lengths[1];
  }
  return false;
}

rust::Vec<FilesOfPrefix> files_of_prefixes(rocksdb_t* db, Family* family) {
  rocksdb::TablePropertiesCollection sorted_files;
  check(db->rep->GetPropertiesOfAllTables(family->rep, &sorted_files));
  rust::Vec<FilesOfPrefix> all;
  for (const auto& [path, sorted] : sorted_files) {
    for (const auto& [name, value] : sorted->user_collected_properties) {
      std::string prefix;
      if (name.starts_with(kProperty) && Slice(name.substr(kProperty.size())).DecodeHex(&prefix)) {
        FilesOfPrefix files{};
        uint64_t bytes = 0;
        std::istringstream(value) >> bytes >> files.first >> files.last;
        std::copy(prefix.begin(), prefix.end(), std::back_inserter(files.prefix));
        all.push_back(std::move(files));
      }
    }
  }
  return all;
}

bool compact(rocksdb_t* db, Family* family, Key first, Key last, rust::Slice<const Blob> moved) {
  rocksdb::CompactRangeOptions options;
  options.exclusive_manual_compaction = false;
  options.bottommost_level_compaction = rocksdb::BottommostLevelCompaction::kForceOptimized;
  if (!moved.empty()) {
    set_moved_keys(db, family, moved);
  }
  const Slice begin = slice_of(first), end = slice_of(last);
  const Status status = db->rep->CompactRange(options, family->rep, first.empty() ? nullptr : &begin, last.empty() ? nullptr : &end);
  if (!moved.empty()) {
    set_moved_keys(db, family, {});
  }
  if (status.IsCompactionTooLarge()) {
    return false;
  }
  check(status);
  return true;
}

void prepare(rocksdb_options_t* options, size_t prefix_bytes) {
  options->rep.compaction_filter_factory = std::make_shared<Mover>();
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
