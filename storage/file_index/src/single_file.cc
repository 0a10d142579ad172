// Reads or rewrites one sorted file.

#include "starling-file-index/src/single_file.h"

#include <algorithm>
#include <stdexcept>

#include "rocksdb/cache.h"
#include "rocksdb/db.h"
#include "rocksdb/sst_file_reader.h"
#include "rocksdb/table.h"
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

constexpr size_t kCacheBytes = 16 << 20;

Scanned scan_file(rocksdb_t* db, rocksdb_column_family_handle_t* family, rust::Slice<const uint8_t> path,
                  rust::Slice<const uint8_t> after) {
  rocksdb::Options options = db->rep->GetOptions(family->rep);
  // Spliced files have no id, so such readers would find each other's blocks in a shared cache.
  auto blocks = *options.table_factory->GetOptions<rocksdb::BlockBasedTableOptions>();
  blocks.block_cache = rocksdb::NewLRUCache(kCacheBytes, /*num_shard_bits=*/0);
  options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(blocks));
  rocksdb::SstFileReader reader(options);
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
