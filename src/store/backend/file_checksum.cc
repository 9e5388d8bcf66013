#include "store/backend/file_checksum.h"

#include <rocksdb/file_checksum.h>

#include <cstdint>
#include <string>
#include <string_view>

#include "base/common/coding.h"
#include "base/common/crc32c.h"

namespace mainstay::backend {
namespace {

class Checksum : public rocksdb::FileChecksumGenerator {
 public:
  void Update(const char* data, size_t n) override {
    crc_ = Crc32cExtend(crc_, std::string_view(data, n));
  }
  void Finalize() override { StoreBE32(bytes_.data(), crc_); }
  std::string GetChecksum() const override { return bytes_; }
  const char* Name() const override { return "mainstay.crc32c"; }

 private:
  uint32_t crc_ = 0;
  std::string bytes_ = std::string(sizeof crc_, '\0');
};

class ChecksumFactory : public rocksdb::FileChecksumGenFactory {
 public:
  // Returns a new CRC-32C generator. If RocksDB requests some other checksum function by name,
  // returns null, as RocksDB's interface requires.
  std::unique_ptr<rocksdb::FileChecksumGenerator> CreateFileChecksumGenerator(
      const rocksdb::FileChecksumGenContext& context) override {
    auto out = std::make_unique<Checksum>();
    const std::string& wanted = context.requested_checksum_func_name;
    return wanted.empty() || wanted == out->Name() ? std::move(out) : nullptr;
  }
  const char* Name() const override { return "mainstay.crc32c"; }
};

}  // namespace

std::shared_ptr<rocksdb::FileChecksumGenFactory> NewFileChecksums() {
  return std::make_shared<ChecksumFactory>();
}

}  // namespace mainstay::backend
