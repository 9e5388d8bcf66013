// Digests and authenticated encryption, over OpenSSL. Results are raw bytes.
//
// Threads  The functions: any. A RunningSha256: one at a time.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

struct evp_md_ctx_st;

namespace mainstay::backup {

inline constexpr size_t kDigestBytes = 32;

class RunningSha256 {
 public:
  RunningSha256();
  void Add(std::string_view bytes);
  // The digest of what was added so far.
  std::string Digest() const;

 private:
  std::unique_ptr<evp_md_ctx_st, void (*)(evp_md_ctx_st*)> context_;
};

std::string Sha256Of(std::string_view bytes);
std::string HmacSha256(std::string_view key, std::string_view bytes);
// Empty where OpenSSL's configuration forbids MD5.
std::string Md5Of(std::string_view bytes);
// The time that it takes does not depend on where they differ.
bool SameDigest(std::string_view a, std::string_view b);

// AES-256-GCM. Each message has its own key, derived from `key`, a random salt and `context`, so
// it can be decrypted only with the same context. REQUIRES: the message is shorter than 2 GiB.
std::string Encrypt(std::string_view key, std::string_view context, std::string_view plain);
std::optional<std::string> Decrypt(std::string_view key,
                                   std::string_view context,
                                   std::string_view sealed);

}  // namespace mainstay::backup
