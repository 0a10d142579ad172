// What lib.rs calls. Each method throws RocksDB's message if it fails.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "rocksdb/db.h"
#include "rust/cxx.h"

struct rocksdb_t;
struct rocksdb_column_family_handle_t;

namespace starling::ingestion {

// RocksDB undoes a job that is destroyed between `prepare` and `commit`.
class Job {
 public:
  explicit Job(rocksdb::DB& db) : db_(db) {}

  void add_file(rocksdb_column_family_handle_t* family, rust::Slice<const uint8_t> path);
  void prepare();
  void commit();

 private:
  rocksdb::DB& db_;
  std::vector<rocksdb::IngestExternalFileArg> families_;
  std::unique_ptr<rocksdb::FileIngestionHandle> prepared_;
};

std::unique_ptr<Job> new_job(rocksdb_t* db);

uint64_t memtable_bytes(rocksdb_t* db, rocksdb_column_family_handle_t* family, rust::Slice<const uint8_t> start,
                        rust::Slice<const uint8_t> end);

}  // namespace starling::ingestion
