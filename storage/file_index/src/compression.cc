// Wraps RocksDB's compressors, so that they spend little time on data that does not compress.

#include "starling-file-index/src/compression.h"

#include <atomic>
#include <bitset>
#include <memory>
#include <string>
#include <variant>

#include "rocksdb/advanced_compression.h"
#include "starling-file-index/src/raw_options.h"

namespace starling {
namespace {

using rocksdb::CacheEntryRole;
using rocksdb::CompressionType;
using rocksdb::Compressor;
using rocksdb::Slice;

// compression.rs explains both limits.
struct Limits {
  size_t patience;
  size_t dictionary_percent_max;
};

// Number of bytes that are sampled from a block, evenly spaced.
constexpr size_t kSampleBytes = 512;
// So many random bytes have about 221 different values. Text and most binary formats have far fewer.
constexpr size_t kRandomValuesMin = 195;
// Larger blocks are always tried. The sample cannot see random bytes that repeat, and a wrong guess would waste much space.
constexpr size_t kSkippedBytesMax = 16 << 10;

bool LooksRandom(Slice block) {
  // An odd step does not keep hitting the same field of records whose size is a power of two.
  const size_t step = (block.size() / kSampleBytes) | 1;
  std::bitset<256> values;
  for (size_t at = 0; at < block.size(); at += step) {
    values.set(static_cast<unsigned char>(block[at]));
  }
  return values.count() >= kRandomValuesMin;
}

// Compresses the blocks of one kind in one file.
class SkippingCompressor : public rocksdb::CompressorWrapper {
 public:
  SkippingCompressor(std::unique_ptr<Compressor> wrapped, Limits limits)
      : CompressorWrapper(std::move(wrapped)), limits_(limits) {}

  const char* Name() const override { return "starling.skipping"; }

  std::unique_ptr<Compressor> Clone() const override {
    return std::make_unique<SkippingCompressor>(wrapped_->Clone(), limits_);
  }

  std::unique_ptr<Compressor> MaybeCloneSpecialized(CacheEntryRole block_type, DictConfigArgs&& dictionary) const override {
    const auto* samples = std::get_if<DictSamples>(&dictionary);
    if (samples != nullptr && !IsWorthTraining(*samples)) {
      return Clone();
    }
    return std::make_unique<SkippingCompressor>(wrapped_->CloneMaybeSpecialized(block_type, std::move(dictionary)), limits_);
  }

  rocksdb::Status CompressBlock(Slice block, char* output, size_t* output_bytes, CompressionType* type,
                                ManagedWorkingArea* working_area) override {
    const size_t raw_blocks = raw_blocks_.fetch_add(1, std::memory_order_relaxed);
    if (raw_blocks >= limits_.patience && raw_blocks % limits_.patience != 0 && block.size() <= kSkippedBytesMax &&
        LooksRandom(block)) {
      *type = rocksdb::kNoCompression;
      *output_bytes = 0;
      return rocksdb::Status::OK();
    }
    rocksdb::Status status = wrapped_->CompressBlock(block, output, output_bytes, type, working_area);
    if (*type != rocksdb::kNoCompression) {
      raw_blocks_.store(0, std::memory_order_relaxed);
    }
    return status;
  }

 private:
  // Compresses all samples as one block. That finds what they have in common, in a fraction of the time that training takes.
  bool IsWorthTraining(const DictSamples& samples) const {
    size_t bytes = samples.sample_data.size() * limits_.dictionary_percent_max / 100;
    std::string output(bytes, '\0');
    CompressionType type = rocksdb::kNoCompression;
    ManagedWorkingArea working_area = wrapped_->ObtainWorkingArea();
    const rocksdb::Status status = wrapped_->CompressBlock(samples.sample_data, output.data(), &bytes, &type, &working_area);
    return status.ok() && type != rocksdb::kNoCompression;
  }

  const Limits limits_;
  // Number of blocks since the last one that was stored compressed.
  std::atomic<size_t> raw_blocks_{0};
};

// Keeps the name of RocksDB's own manager, because files record that name and must be readable without this class.
class SkippingManager : public rocksdb::CompressionManagerWrapper {
 public:
  explicit SkippingManager(Limits limits)
      : CompressionManagerWrapper(rocksdb::GetBuiltinV2CompressionManager()), limits_(limits) {}

  const char* Name() const override { return wrapped_->Name(); }

  std::unique_ptr<Compressor> GetCompressorForSST(const rocksdb::FilterBuildingContext& context,
                                                  const rocksdb::CompressionOptions& options,
                                                  CompressionType preferred) override {
    std::unique_ptr<Compressor> compressor = wrapped_->GetCompressorForSST(context, options, preferred);
    return compressor == nullptr ? nullptr : std::make_unique<SkippingCompressor>(std::move(compressor), limits_);
  }

 private:
  const Limits limits_;
};

}  // namespace

void skip_incompressible(rocksdb_options_t* options, size_t patience, size_t dictionary_percent_max) {
  options->rep.compression_manager = std::make_shared<SkippingManager>(Limits{patience, dictionary_percent_max});
}

}  // namespace starling
