#include "store/snapshot/digest.h"

#include <openssl/evp.h>

#include <algorithm>
#include <memory>
#include <string>

#include "fmt/format.h"

namespace mainstay::snapshot {
namespace {

constexpr size_t kDigestBytes = 32;
constexpr size_t kChunkBytes = 1 << 20;

StatusOr<std::string> Sha256(const File& file, uint64_t end) {
  const std::unique_ptr<EVP_MD_CTX, decltype(&EVP_MD_CTX_free)> context(EVP_MD_CTX_new(),
                                                                        EVP_MD_CTX_free);
  if (context == nullptr || EVP_DigestInit_ex(context.get(), EVP_sha256(), nullptr) != 1) {
    return Internal("snapshot: no SHA-256");
  }
  std::string bytes;
  for (uint64_t at = 0; at < end; at += bytes.size()) {
    MS_RETURN_IF_ERROR(file.ReadAt(at, std::min<uint64_t>(kChunkBytes, end - at), &bytes));
    if (bytes.empty()) {
      return DataLoss("snapshot: the file became shorter");
    }
    if (EVP_DigestUpdate(context.get(), bytes.data(), bytes.size()) != 1) {
      return Internal("snapshot: SHA-256 failed");
    }
  }
  std::string digest(kDigestBytes, '\0');
  if (EVP_DigestFinal_ex(context.get(), reinterpret_cast<unsigned char*>(digest.data()), nullptr) !=
      1) {
    return Internal("snapshot: SHA-256 failed");
  }
  return digest;
}

// As Go prints a list of bytes: "[185 13 67]".
std::string GoBytes(std::string_view bytes) {
  std::string out = "[";
  for (const char c : bytes) {
    out += fmt::format("{}{}", out.size() > 1 ? " " : "", static_cast<unsigned char>(c));
  }
  return out + "]";
}

}  // namespace

Status CheckDigest(const File& file, DigestCheck check) {
  if (check == DigestCheck::kSkip) {
    return absl::OkStatus();
  }
  MS_ASSIGN_OR_RETURN(const uint64_t size, file.Size());
  if (size % 512 != kDigestBytes) {
    return check == DigestCheck::kRequired
               ? InvalidArgument("snapshot missing hash but --skip-hash-check=false")
               : absl::OkStatus();
  }
  const uint64_t end = size - kDigestBytes;
  std::string stored;
  MS_RETURN_IF_ERROR(file.ReadAt(end, kDigestBytes, &stored));
  MS_ASSIGN_OR_RETURN(const std::string computed, Sha256(file, end));
  return stored == computed ? absl::OkStatus()
                            : DataLoss(fmt::format("expected sha256 {}, got {}", GoBytes(stored),
                                                   GoBytes(computed)));
}

}  // namespace mainstay::snapshot
