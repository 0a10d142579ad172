// Reads the Bloom filters that were copied from a file whose keys had another prefix (storage/splice).

#include <string>

#include "starling-file-index/src/raw_options.h"
#include "starling-file-index/src/rows.h"
// RocksDB's public headers only name FilterBitsReader.
#include "table/block_based/filter_policy_internal.h"

namespace starling {
namespace {

using rocksdb::FilterBitsReader;
using rocksdb::FilterPolicy;
using rocksdb::Slice;

// Such a filter ends with the former prefix and this mark.
constexpr std::string_view kMark = "\x9CStrl";

class RenamedFilter : public FilterBitsReader {
 public:
  RenamedFilter(FilterBitsReader* original, const char* prefix) : original_(original), prefix_(prefix, kTableBytes) {}

  using FilterBitsReader::MayMatch;

  bool MayMatch(const Slice& key) override { return original_->MayMatch(key.ToString().replace(0, kTableBytes, prefix_)); }

 private:
  const std::unique_ptr<FilterBitsReader> original_;
  const std::string prefix_;
};

class RowFilters : public FilterPolicy {
 public:
  explicit RowFilters(std::shared_ptr<const FilterPolicy> usual) : usual_(std::move(usual)) {}

  const char* Name() const override { return usual_->Name(); }

  std::string GetId() const override { return usual_->GetId(); }

  const char* CompatibilityName() const override { return usual_->CompatibilityName(); }

  rocksdb::FilterBitsBuilder* GetBuilderWithContext(const rocksdb::FilterBuildingContext& context) const override {
    return usual_->GetBuilderWithContext(context);
  }

  FilterBitsReader* GetFilterBitsReader(const Slice& filter) const override {
    if (filter.size() < kTableBytes + kMark.size() || !filter.ends_with(kMark)) {
      return usual_->GetFilterBitsReader(filter);
    }
    const size_t length = filter.size() - kTableBytes - kMark.size();
    return new RenamedFilter(usual_->GetFilterBitsReader(Slice(filter.data(), length)), filter.data() + length);
  }

 private:
  const std::shared_ptr<const FilterPolicy> usual_;
};

}  // namespace

void read_renamed_filters(rocksdb_options_t* options) {
  const auto* current = options->rep.table_factory->GetOptions<rocksdb::BlockBasedTableOptions>();
  if (current != nullptr && current->filter_policy != nullptr) {
    rocksdb::BlockBasedTableOptions blocks = *current;
    blocks.filter_policy = std::make_shared<RowFilters>(blocks.filter_policy);
    options->rep.table_factory.reset(rocksdb::NewBlockBasedTableFactory(blocks));
  }
}

}  // namespace starling
