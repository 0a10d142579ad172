// Reads or rewrites one sorted file.

#include "starling-file-index/src/single_file.h"

#include <algorithm>
#include <stdexcept>

#include "rocksdb/db.h"
#include "rocksdb/sst_file_reader.h"
#include "starling-file-index/src/single_file.rs.h"

// As in RocksDB's c.cc.
struct rocksdb_t {
  rocksdb::DB* rep;
};
struct rocksdb_column_family_handle_t {
  rocksdb::ColumnFamilyHandle* rep;
  bool immortal;
};

namespace starling {

Scanned scan_file(rocksdb_t* db, rocksdb_column_family_handle_t* family, rust::Slice<const uint8_t> path,
                  rust::Slice<const uint8_t> after) {
  rocksdb::SstFileReader reader(db->rep->GetOptions(family->rep));
  if (const auto status = reader.Open(std::string(path.begin(), path.end())); !status.ok()) {
    throw std::runtime_error(status.ToString());
  }
  const auto entries = reader.NewTableIterator();
  std::string first, last(after.begin(), after.end());
  if (last.empty()) {
    entries->SeekToFirst();
  } else if (entries->Seek(last); entries->Valid()) {
    entries->Next();
  }
  for (; entries->Valid(); entries->Next()) {
    last.assign(entries->key().ToStringView());
    if (first.empty()) {
      first = last;
    }
  }
  Scanned scanned;
  std::ranges::copy(first, std::back_inserter(scanned.first));
  std::ranges::copy(last, std::back_inserter(scanned.last));
  if (!entries->status().ok()) {
    scanned.error = rust::String::lossy(entries->status().ToString());
  }
  return scanned;
}

void rewrite_file(rocksdb_t* db, rocksdb_column_family_handle_t* family, rust::Str name, int32_t level) {
  if (const auto status = db->rep->CompactFiles({}, family->rep, {std::string(name)}, level); !status.ok()) {
    throw std::runtime_error(status.ToString());
  }
}

}  // namespace starling
