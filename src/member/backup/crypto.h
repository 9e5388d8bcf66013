// Message authentication and encryption for backups, computed by OpenSSL. Results are raw bytes.
//
// Threads     Any.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace mainstay::backup {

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
