// RocksDB's ingestion in two steps, which its C API does not offer.

#include "starling-ingestion/src/job.h"

#include <algorithm>
#include <stdexcept>

// As in RocksDB's c.cc.
struct rocksdb_t {
  rocksdb::DB* rep;
};
struct rocksdb_column_family_handle_t {
  rocksdb::ColumnFamilyHandle* rep;
  bool immortal;
};

namespace starling::ingestion {
namespace {

void check(const rocksdb::Status& status) {
  if (!status.ok()) {
    throw std::runtime_error(status.ToString());
  }
}

}  // namespace

void Job::add_file(rocksdb_column_family_handle_t* family, rust::Slice<const uint8_t> path) {
  auto files = std::ranges::find(families_, family->rep, &rocksdb::IngestExternalFileArg::column_family);
  if (files == families_.end()) {
    files = families_.emplace(families_.end());
    files->column_family = family->rep;
    files->options.move_files = true;
    // Otherwise any open snapshot gives the files a sequence number, and RocksDB rewrites the last level's files to remove it.
    files->options.snapshot_consistency = false;
  }
  files->external_files.emplace_back(path.begin(), path.end());
}

void Job::prepare() { check(db_.PrepareFileIngestion(families_, &prepared_)); }

void Job::commit() {
  std::vector<std::unique_ptr<rocksdb::FileIngestionHandle>> handles;
  handles.push_back(std::move(prepared_));
  check(db_.CommitFileIngestionHandles(std::move(handles)));
}

std::unique_ptr<Job> new_job(rocksdb_t* db) { return std::make_unique<Job>(*db->rep); }

uint64_t memtable_bytes(rocksdb_t* db, rocksdb_column_family_handle_t* family, rust::Slice<const uint8_t> start,
                        rust::Slice<const uint8_t> end) {
  const auto key = [](auto bytes) { return rocksdb::Slice(reinterpret_cast<const char*>(bytes.data()), bytes.size()); };
  uint64_t count = 0, size_bytes = 0;
  // RocksDB estimates only large counts, so 0 is exact.
  db->rep->GetApproximateMemTableStats(family->rep, rocksdb::Range(key(start), key(end)), &count, &size_bytes);
  return size_bytes;
}

}  // namespace starling::ingestion
