// Lets RocksDB read the data files that a checkpoint's local directory lacks.

#include <algorithm>
#include <string>
#include <utility>

#include "rocksdb/file_system.h"
#include "starling-encryption/src/environment.rs.h"

namespace starling {
namespace {

using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;

using SharedRemote = std::shared_ptr<rust::Box<Remote>>;

class RemoteFile final : public rocksdb::FSRandomAccessFile {
 public:
  RemoteFile(SharedRemote remote, std::string path, uint64_t size) : remote_(std::move(remote)), path_(std::move(path)), size_(size) {}

  IOStatus Read(uint64_t offset, size_t length, const IOOptions&, rocksdb::Slice* result, char* scratch, IODebugContext*) const override {
    length = std::min<uint64_t>(length, size_ - std::min(size_, offset));
    *result = rocksdb::Slice();
    // Rust must not see bytes that were never written.
    std::fill_n(scratch, length, 0);
    try {
      (*remote_)->read(path_, offset, {reinterpret_cast<uint8_t*>(scratch), length});
    } catch (const rust::Error& error) {
      return IOStatus::IOError(error.what());
    }
    *result = rocksdb::Slice(scratch, length);
    return IOStatus::OK();
  }

  IOStatus GetFileSize(uint64_t* size) override {
    *size = size_;
    return IOStatus::OK();
  }

 private:
  const SharedRemote remote_;
  const std::string path_;
  const uint64_t size_;
};

class RemoteFileSystem final : public rocksdb::FileSystemWrapper {
 public:
  explicit RemoteFileSystem(SharedRemote remote) : FileSystemWrapper(rocksdb::FileSystem::Default()), remote_(std::move(remote)) {}

  const char* Name() const override { return "StarlingRemoteFiles"; }

  IOStatus NewRandomAccessFile(const std::string& path, const rocksdb::FileOptions& options,
                               std::unique_ptr<rocksdb::FSRandomAccessFile>* result, IODebugContext* debug) override {
    IOStatus status = target()->NewRandomAccessFile(path, options, result, debug);
    uint64_t size = 0;
    if (status.ok() || !(*remote_)->find(path, size)) return status;
    *result = std::make_unique<RemoteFile>(remote_, path, size);
    return IOStatus::OK();
  }

  IOStatus GetFileSize(const std::string& path, const IOOptions& options, uint64_t* size, IODebugContext* debug) override {
    uint64_t listed = 0;
    if (!(*remote_)->find(path, listed)) return target()->GetFileSize(path, options, size, debug);
    *size = listed;
    return IOStatus::OK();
  }

 private:
  const SharedRemote remote_;
};

}  // namespace

rocksdb_env_t* new_remote_environment(rust::Box<Keys> keys, rust::Box<Remote> remote) {
  return environment_over(std::make_shared<RemoteFileSystem>(std::make_shared<rust::Box<Remote>>(std::move(remote))), std::move(keys));
}

}  // namespace starling
