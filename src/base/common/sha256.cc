#include "base/common/sha256.h"

#include <openssl/evp.h>

#include "base/common/check.h"

namespace mainstay {

RunningSha256::RunningSha256() : context_(EVP_MD_CTX_new(), EVP_MD_CTX_free) {
  MS_CHECK(context_ != nullptr && EVP_DigestInit_ex(context_.get(), EVP_sha256(), nullptr) == 1);
}

void RunningSha256::Add(std::string_view bytes) {
  MS_CHECK(EVP_DigestUpdate(context_.get(), bytes.data(), bytes.size()) == 1);
}

std::string RunningSha256::Digest() const {
  const RunningSha256 copy;
  std::string out(kSha256Bytes, '\0');
  MS_CHECK(EVP_MD_CTX_copy_ex(copy.context_.get(), context_.get()) == 1 &&
           EVP_DigestFinal_ex(copy.context_.get(), reinterpret_cast<unsigned char*>(out.data()),
                              nullptr) == 1);
  return out;
}

std::string Sha256Of(std::string_view bytes) {
  RunningSha256 sha;
  sha.Add(bytes);
  return sha.Digest();
}

}  // namespace mainstay
