#include "store/auth/password.h"

#include <crypt.h>
#include <openssl/crypto.h>

#include <memory>
#include <optional>

#include "base/common/check.h"
#include "base/common/coding.h"

namespace mainstay::auth {
namespace {

constexpr size_t kBytesMax = 72;
// Length of the "setting" at the start of a bcrypt hash. The setting consists of the variant and
// cost, such as "$2b$10$", and 22 characters of salt.
constexpr size_t kSettingSize = 29;
constexpr size_t kHashSize = 60;

// Replaces the variant letter at the start of a bcrypt hash, for example turning "$2a$" into
// "$2b$". Hashes are stored with "$2a$", as in etcd, but are passed to libxcrypt with "$2b$". Only
// libxcrypt's "$2b$" variant computes the same hash as etcd for every password.
std::string WithVariant(std::string text, char variant) {
  text[2] = variant;
  return text;
}

// Hashes `password` with the cost and salt given in `setting`. `setting` may also be a complete
// hash, because a hash begins with its cost and salt. Returns nullopt on failure.
std::optional<std::string> Crypt(std::string_view password, const std::string& setting) {
  if (password.find('\0') != std::string_view::npos) {
    return std::nullopt;
  }
  const std::string text(password.substr(0, kBytesMax));
  const auto data = std::make_unique<crypt_data>();
  const char* const hash =
      crypt_r(text.c_str(), WithVariant(setting.substr(0, kSettingSize), 'b').c_str(), data.get());
  if (hash == nullptr || hash[0] == '*') {
    return std::nullopt;
  }
  std::string out(hash);
  OPENSSL_cleanse(data.get(), sizeof *data);
  return out;
}

}  // namespace

ErrorOr<std::string> HashPassword(std::string_view password, int cost, const Salt& salt) {
  MS_CHECK(cost >= kCostMin && cost <= kCostMax);
  if (password.size() > kBytesMax) {
    return Error::kPasswordTooLong;
  }
  std::array<char, CRYPT_GENSALT_OUTPUT_SIZE> setting{};
  MS_CHECK(crypt_gensalt_rn("$2b$", static_cast<unsigned long>(cost), salt.data(),
                            static_cast<int>(salt.size()), setting.data(),
                            static_cast<int>(setting.size())) != nullptr);
  std::optional<std::string> hash = Crypt(password, setting.data());
  if (!hash.has_value()) {
    return Error::kAuthFailed;
  }
  return WithVariant(*std::move(hash), 'a');
}

bool VerifyPassword(std::string_view password, const std::string& hash) {
  if (hash.size() != kHashSize || !hash.starts_with("$2")) {
    return false;
  }
  const std::optional<std::string> found = Crypt(password, hash);
  return found.has_value() && found->size() == hash.size() &&
         CRYPTO_memcmp(found->data() + kSettingSize, hash.data() + kSettingSize,
                       kHashSize - kSettingSize) == 0;
}

}  // namespace mainstay::auth
