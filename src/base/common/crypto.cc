#include "base/common/crypto.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>

#include <array>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/sha256.h"

namespace mainstay {
namespace {

constexpr size_t kSaltBytes = 32;
constexpr size_t kTagBytes = 16;

const unsigned char* InBytes(std::string_view text) {
  return reinterpret_cast<const unsigned char*>(text.data());
}

unsigned char* OutBytes(std::string& text) {
  return reinterpret_cast<unsigned char*>(text.data());
}

using CipherContext = std::unique_ptr<EVP_CIPHER_CTX, void (*)(EVP_CIPHER_CTX*)>;

CipherContext NewCipher(std::string_view key,
                        std::string_view salt,
                        std::string_view context,
                        bool encrypt) {
  const std::string derived = HmacSha256(key, fmt::format("frame\n{}{}", salt, context));
  // A zero nonce is safe, because each derived key encrypts only one message.
  const std::array<unsigned char, 12> nonce{};
  CipherContext cipher(EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free);
  MS_CHECK(cipher != nullptr &&
           EVP_CipherInit_ex(cipher.get(), EVP_aes_256_gcm(), nullptr, InBytes(derived),
                             nonce.data(), encrypt ? 1 : 0) == 1);
  return cipher;
}

bool RunCipher(const CipherContext& cipher, std::string_view in, unsigned char* out) {
  int length = 0;
  return EVP_CipherUpdate(cipher.get(), out, &length, InBytes(in), static_cast<int>(in.size())) ==
             1 &&
         EVP_CipherFinal_ex(cipher.get(), out + length, &length) == 1;
}

}  // namespace

std::string HmacSha256(std::string_view key, std::string_view bytes) {
  std::string out(kSha256Bytes, '\0');
  MS_CHECK(HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()), InBytes(bytes),
                bytes.size(), OutBytes(out), nullptr) != nullptr);
  return out;
}

std::string Md5Of(std::string_view bytes) {
  std::string out(EVP_MAX_MD_SIZE, '\0');
  unsigned length = 0;
  const bool ok =
      EVP_Digest(bytes.data(), bytes.size(), OutBytes(out), &length, EVP_md5(), nullptr) == 1;
  return out.substr(0, ok ? length : 0);
}

bool SameDigest(std::string_view a, std::string_view b) {
  return a.size() == b.size() && CRYPTO_memcmp(a.data(), b.data(), a.size()) == 0;
}

std::string Encrypt(std::string_view key, std::string_view context, std::string_view plain) {
  std::string out(kSaltBytes + plain.size() + kTagBytes, '\0');
  MS_CHECK(RAND_bytes(OutBytes(out), kSaltBytes) == 1);
  const CipherContext cipher = NewCipher(key, out.substr(0, kSaltBytes), context, true);
  MS_CHECK(RunCipher(cipher, plain, OutBytes(out) + kSaltBytes));
  MS_CHECK(EVP_CIPHER_CTX_ctrl(cipher.get(), EVP_CTRL_GCM_GET_TAG, kTagBytes,
                               &out[out.size() - kTagBytes]) == 1);
  return out;
}

std::optional<std::string> Decrypt(std::string_view key,
                                   std::string_view context,
                                   std::string_view sealed) {
  if (sealed.size() < kSaltBytes + kTagBytes) {
    return std::nullopt;
  }
  std::string out(sealed.size() - kSaltBytes - kTagBytes, '\0');
  std::string tag(sealed.substr(sealed.size() - kTagBytes));
  const CipherContext cipher = NewCipher(key, sealed.substr(0, kSaltBytes), context, false);
  MS_CHECK(EVP_CIPHER_CTX_ctrl(cipher.get(), EVP_CTRL_GCM_SET_TAG, kTagBytes, tag.data()) == 1);
  if (!RunCipher(cipher, sealed.substr(kSaltBytes, out.size()), OutBytes(out))) {
    return std::nullopt;
  }
  return out;
}

}  // namespace mainstay
