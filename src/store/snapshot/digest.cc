#include "store/snapshot/digest.h"

#include <algorithm>
#include <string>
#include <vector>

#include "fmt/format.h"

#include "base/common/sha256.h"

namespace mainstay::snapshot {
namespace {

// Formats bytes the way Go prints a byte slice, for example "[185 13 67]".
std::string GoBytes(std::string_view bytes) {
  return fmt::format("[{}]", fmt::join(std::vector<uint8_t>(bytes.begin(), bytes.end()), " "));
}

}  // namespace

Status CheckDigest(const File& file, DigestCheck check) {
  return CheckDigestWhileReading(file, check, [](ReadAhead&) { return absl::OkStatus(); });
}

Status CheckDigestWhileReading(const File& file,
                               DigestCheck check,
                               absl::FunctionRef<Status(ReadAhead&)> read) {
  MS_ASSIGN_OR_RETURN(const uint64_t size, file.Size());
  const bool has_digest = size % 512 == kSha256Bytes;
  if (check == DigestCheck::kRequired && !has_digest) {
    return InvalidArgument("snapshot missing hash but --skip-hash-check=false");
  }
  if (check == DigestCheck::kSkip || !has_digest) {
    ReadAhead pass(file);
    return read(pass);
  }
  const uint64_t end = size - kSha256Bytes;
  std::string stored;
  MS_RETURN_IF_ERROR(file.ReadAt(end, kSha256Bytes, &stored));
  RunningSha256 sha;
  ReadAhead pass(file, [&](uint64_t offset, std::string_view chunk) {
    sha.Add(chunk.substr(0, end - std::min(offset, end)));
  });
  const Status result = read(pass);
  MS_RETURN_IF_ERROR(pass.PassUpTo(end));
  const std::string computed = sha.Digest();
  return stored == computed ? result
                            : DataLoss(fmt::format("expected sha256 {}, got {}", GoBytes(stored),
                                                   GoBytes(computed)));
}

}  // namespace mainstay::snapshot
