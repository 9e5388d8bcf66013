// Fuzzes EntryStreamReader, which parses snapshots from peers. It must never crash or emit an
// empty, oversized or out-of-order entry, and its result must not depend on the chunk size.
//
// The first input byte sets the chunk size. If the byte is odd, a correct checksum is appended, so
// that the fuzzer also reaches complete streams.
#include <cstddef>
#include <cstdint>
#include <string>
#include <tuple>
#include <vector>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "store/snapshot/entry_stream.h"

namespace mainstay::snapshot {
namespace {

constexpr uint64_t kPairBytesMax = 64;

struct Outcome {
  std::vector<std::tuple<std::string, std::string, std::string>> entries;
  bool whole = false;
  friend bool operator==(const Outcome&, const Outcome&) = default;
};

Outcome Read(std::string_view stream, size_t chunk_bytes) {
  Outcome out;
  EntryStreamReader reader(
      [&](std::string_view bucket, std::string_view key, std::string_view value) {
        MS_CHECK(!bucket.empty() && !key.empty() && key.size() + value.size() <= kPairBytesMax);
        MS_CHECK(out.entries.empty() ||
                 std::tie(std::get<0>(out.entries.back()), std::get<1>(out.entries.back())) <
                     std::tuple(std::string(bucket), std::string(key)));
        out.entries.emplace_back(bucket, key, value);
        return absl::OkStatus();
      },
      kPairBytesMax);
  for (size_t at = 0; at < stream.size(); at += chunk_bytes) {
    if (!reader.Feed(stream.substr(at, chunk_bytes)).ok()) {
      return out;
    }
  }
  out.whole = reader.Finish().ok();
  return out;
}

void Fuzz(uint8_t choice, std::string stream) {
  if (choice % 2 == 1) {
    char checksum[sizeof(uint32_t)];
    StoreLE(checksum, Crc32c(stream));
    stream.append(checksum, sizeof checksum);
  }
  MS_CHECK(Read(stream, stream.size()) == Read(stream, size_t{1} + choice / 2));
}

}  // namespace
}  // namespace mainstay::snapshot

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size > 0) {
    mainstay::snapshot::Fuzz(data[0],
                             std::string(reinterpret_cast<const char*>(data) + 1, size - 1));
  }
  return 0;
}
