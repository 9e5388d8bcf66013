// Hashing, message authentication and encryption, implemented with OpenSSL. The results
// are raw bytes, not hex. All functions are thread-safe.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace mainstay {

// Returns the HMAC-SHA-256 of `bytes`.
std::string HmacSha256(std::string_view key, std::string_view bytes);
// Returns the MD5 digest of `bytes`, or an empty string if OpenSSL's configuration forbids MD5.
std::string Md5Of(std::string_view bytes);
// Compares two digests in constant time.
bool SameDigest(std::string_view a, std::string_view b);

// Encrypts `plain` with AES-256-GCM and returns the salt, the ciphertext and the tag. Each message
// has its own key, derived from `key`, a random salt and `context`, so it can be decrypted only
// with the same context.
// REQUIRES: `plain` is shorter than 2 GiB.
std::string Encrypt(std::string_view key, std::string_view context, std::string_view plain);
// Decrypts the output of Encrypt(). Returns nullopt if authentication fails.
std::optional<std::string> Decrypt(std::string_view key,
                                   std::string_view context,
                                   std::string_view sealed);

}  // namespace mainstay
