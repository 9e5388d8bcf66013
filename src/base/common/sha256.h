// SHA-256, computed by OpenSSL. A digest is 32 raw bytes, which Hex() turns into text.
//
// Threads     Sha256Of() is thread-safe. A RunningSha256 may be used by one thread at a time.
// Errors      None. The process aborts if OpenSSL cannot provide SHA-256.
#pragma once

#include <cstddef>
#include <memory>
#include <string>
#include <string_view>

struct evp_md_ctx_st;

namespace mainstay {

inline constexpr size_t kSha256Bytes = 32;

// Computes a digest incrementally, for data that arrives in chunks.
class RunningSha256 {
 public:
  RunningSha256();

  void Add(std::string_view bytes);
  // Returns the digest of all bytes that were added so far. More bytes may be added afterward.
  std::string Digest() const;

 private:
  std::unique_ptr<evp_md_ctx_st, void (*)(evp_md_ctx_st*)> context_;
};

// Returns the digest of `bytes`.
std::string Sha256Of(std::string_view bytes);

}  // namespace mainstay
