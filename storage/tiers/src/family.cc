// Lists a column family's files and compacts chosen files, which RocksDB's C API cannot do.

#include "starling-tiers/src/family.h"

#include <algorithm>
#include <stdexcept>
#include <string>

#include "file/filename.h"
#include "file/sst_file_manager_impl.h"
#include "rocksdb/db.h"
#include "starling-tiers/src/family.rs.h"

// As in RocksDB's c.cc.
struct rocksdb_t {
  rocksdb::DB* rep;
};
struct rocksdb_column_family_handle_t {
  rocksdb::ColumnFamilyHandle* rep;
  bool immortal;
};

namespace starling::tiers {
namespace {

using rocksdb::Status;

rust::Vec<uint8_t> bytes_of(const std::string& key) {
  rust::Vec<uint8_t> bytes;
  bytes.reserve(key.size());
  std::copy(key.begin(), key.end(), std::back_inserter(bytes));
  return bytes;
}

rocksdb::SstFileManagerImpl& file_manager(rocksdb_t* db) {
  return static_cast<rocksdb::SstFileManagerImpl&>(*db->rep->GetDBOptions().sst_file_manager);
}

}  // namespace

rust::Vec<SortedFile> list_files(rocksdb_t* db, Family* family) {
  rocksdb::ColumnFamilyMetaData metadata;
  db->rep->GetColumnFamilyMetaData(family->rep, &metadata);
  rust::Vec<SortedFile> files;
  for (const auto& level : metadata.levels) {
    for (const auto& file : level.files) {
      files.push_back({
          .number = file.file_number,
          .level = static_cast<size_t>(level.level),
          .size_bytes = file.size,
          .first = bytes_of(file.smallestkey),
          .last = bytes_of(file.largestkey),
          .entries = file.num_entries,
          .deletions = file.num_deletions,
          .oldest_data_s = file.oldest_ancester_time,
          .created_s = file.file_creation_time,
          .is_ingested = file.smallest_seqno == file.largest_seqno,
          .is_busy = file.being_compacted,
          .is_sliced = false,
      });
    }
  }
  return files;
}

Outcome compact(rocksdb_t* db, Family* family, rust::Slice<const uint64_t> files, size_t level, uint64_t file_bytes) {
  rocksdb::CompactionOptions options;
  options.output_file_size_limit = file_bytes;
  options.allow_trivial_move = true;
  std::vector<std::string> inputs, outputs;
  for (const uint64_t number : files) {
    inputs.push_back(rocksdb::MakeTableFileName(number));
  }
  const Status status = db->rep->CompactFiles(options, family->rep, inputs, static_cast<int>(level), -1, &outputs);
  if (status.IsCompactionTooLarge()) {
    return Outcome::NoRoom;
  } else if (status.IsAborted() || status.IsInvalidArgument() || status.IsIncomplete() || status.IsShutdownInProgress()) {
    return Outcome::NotRun;
  } else if (!status.ok()) {
    throw std::runtime_error(status.ToString());
  }
  const auto is_input = [&](const std::string& path) { return std::ranges::count(files, rocksdb::TableFileNameToNumber(path)) > 0; };
  return std::ranges::any_of(outputs, is_input) ? Outcome::Moved : Outcome::Rewritten;
}

// RocksDB has no call for this, so it gets a reservation of the negative size.
bool release_reservation(rocksdb_t* db, uint64_t bytes) {
  rocksdb::FileMetaData file;
  file.fd.file_size = 0 - bytes;
  return file_manager(db).EnoughRoomForCompaction(nullptr, {{0, {&file}, {}}}, Status::OK());
}

void abort_compactions(rocksdb_t* db) { db->rep->AbortAllCompactions(); }

void resume_compactions(rocksdb_t* db) { db->rep->ResumeAllCompactions(); }

void set_background_jobs(rocksdb_t* db, int32_t jobs) {
  const Status status = db->rep->SetDBOptions({{"max_background_jobs", std::to_string(jobs)}});
  // RocksDB applies the option even if it cannot write its OPTIONS file.
  if (!status.ok() && !status.IsIOError()) {
    throw std::runtime_error(status.ToString());
  }
}

uint64_t reserved_bytes(rocksdb_t* db) { return file_manager(db).GetCompactionsReservedSize(); }

}  // namespace starling::tiers
