// The options behind a pointer of RocksDB's C API.
#pragma once

#include "rocksdb/options.h"

// As in RocksDB's c.cc.
struct rocksdb_options_t {
  rocksdb::Options rep;
};
