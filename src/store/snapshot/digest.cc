#include "store/snapshot/digest.h"

#include <algorithm>
#include <string>
#include <vector>

#include "fmt/format.h"

#include "base/common/sha256.h"

namespace mainstay::snapshot {
namespace {

// A chunk is hashed while it is in the processor's cache.
constexpr size_t kChunkBytes = 128 << 10;

StatusOr<std::string> Sha256(const File& file, uint64_t end) {
  RunningSha256 sha;
  std::string bytes;
  for (uint64_t at = 0; at < end; at += bytes.size()) {
    MS_RETURN_IF_ERROR(file.ReadAt(at, std::min<uint64_t>(kChunkBytes, end - at), &bytes));
    if (bytes.empty()) {
      return DataLoss("snapshot: the file became shorter");
    }
    sha.Add(bytes);
  }
  return sha.Digest();
}

// Formats bytes the way Go prints a byte slice, for example "[185 13 67]".
std::string GoBytes(std::string_view bytes) {
  return fmt::format("[{}]", fmt::join(std::vector<uint8_t>(bytes.begin(), bytes.end()), " "));
}

}  // namespace

Status CheckDigest(const File& file, DigestCheck check) {
  if (check == DigestCheck::kSkip) {
    return absl::OkStatus();
  }
  MS_ASSIGN_OR_RETURN(const uint64_t size, file.Size());
  if (size % 512 != kSha256Bytes) {
    return check == DigestCheck::kRequired
               ? InvalidArgument("snapshot missing hash but --skip-hash-check=false")
               : absl::OkStatus();
  }
  const uint64_t end = size - kSha256Bytes;
  std::string stored;
  MS_RETURN_IF_ERROR(file.ReadAt(end, kSha256Bytes, &stored));
  MS_ASSIGN_OR_RETURN(const std::string computed, Sha256(file, end));
  return stored == computed ? absl::OkStatus()
                            : DataLoss(fmt::format("expected sha256 {}, got {}", GoBytes(stored),
                                                   GoBytes(computed)));
}

}  // namespace mainstay::snapshot
