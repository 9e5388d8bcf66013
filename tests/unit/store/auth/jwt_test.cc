// Tests signing and verifying JWTs with the signing methods that etcd supports, and that forged
// tokens are rejected. The tests generate fresh keys.
#include "store/auth/jwt.h"

#include <gtest/gtest.h>
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>

#include "base/common/go_text.h"

namespace mainstay::auth {
namespace {

using std::chrono::seconds;

struct Pems {
  std::string public_key, private_key;
};

std::string Text(BIO* bio) {
  char* data = nullptr;
  const long size = BIO_get_mem_data(bio, &data);
  std::string out(data, static_cast<size_t>(size));
  BIO_free(bio);
  return out;
}

Pems Generate(const std::string& method) {
  EVP_PKEY* const key = method == "EdDSA"   ? EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519")
                        : method == "ES256" ? EVP_EC_gen("P-256")
                        : method == "ES384" ? EVP_EC_gen("P-384")
                        : method == "ES512" ? EVP_EC_gen("P-521")
                                            : EVP_RSA_gen(2048);
  BIO* const to_private = BIO_new(BIO_s_mem());
  BIO* const to_public = BIO_new(BIO_s_mem());
  PEM_write_bio_PrivateKey(to_private, key, nullptr, nullptr, 0, nullptr, nullptr);
  PEM_write_bio_PUBKEY(to_public, key);
  EVP_PKEY_free(key);
  return {Text(to_public), Text(to_private)};
}

class JwtTest : public ::testing::TestWithParam<const char*> {
 protected:
  Pems keys_ =
      std::string(GetParam()).starts_with("HS") ? Pems{"", "secret"} : Generate(GetParam());
  std::unique_ptr<Jwt> Open(std::string public_key, std::string private_key) {
    auto jwt = Jwt::Open({GetParam(), std::move(public_key), std::move(private_key), seconds(10)});
    EXPECT_TRUE(jwt.ok()) << jwt.status();
    return *std::move(jwt);
  }
};

TEST_P(JwtTest, TokenCarriesItsClaimsUntilItExpires) {
  const auto jwt = Open(keys_.public_key, keys_.private_key);
  const ErrorOr<std::string> token = jwt->Sign({"al\"ice", 7}, seconds(1000));
  ASSERT_TRUE(token.ok());
  const auto claims = jwt->Verify(*token, seconds(1009));
  ASSERT_TRUE(claims.has_value());
  EXPECT_EQ(claims->user, "al\"ice");
  EXPECT_EQ(claims->revision, 7u);
  EXPECT_FALSE(jwt->Verify(*token, seconds(1010)).has_value());
  // Changing a byte of the header, the claims or the signature invalidates the token.
  for (const size_t at : {size_t{30}, token->size() / 2, token->size() - 4}) {
    std::string changed = *token;
    changed[at] = changed[at] == 'A' ? 'B' : 'A';
    EXPECT_FALSE(jwt->Verify(changed, seconds(1000)).has_value()) << at;
  }
  EXPECT_FALSE(jwt->Verify("", seconds(1000)).has_value());
  EXPECT_FALSE(jwt->Verify("a.b", seconds(1000)).has_value());
}

TEST_P(JwtTest, APublicKeyOnlyVerifies) {
  if (keys_.public_key.empty()) {
    GTEST_SKIP() << "HMAC methods have no public key";
  }
  const auto signing = Open("", keys_.private_key);
  const auto verifying = Open(keys_.public_key, "");
  const ErrorOr<std::string> token = signing->Sign({"alice", 7}, seconds(1000));
  EXPECT_TRUE(verifying->Verify(*token, seconds(1000)).has_value());
  EXPECT_EQ(verifying->Sign({"alice", 7}, seconds(1000)).error(), Error::kVerifyOnly);
}

std::string TokenPart(std::string_view bytes) {
  return ToBase64(bytes, Base64Form::kUrlBare);
}

std::string Hs256Token(std::string_view head, std::string_view claims, const std::string& key) {
  const std::string text = TokenPart(head) + "." + TokenPart(claims);
  std::string mac(32, '\0');
  HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()),
       reinterpret_cast<const unsigned char*>(text.data()), text.size(),
       reinterpret_cast<unsigned char*>(mac.data()), nullptr);
  return text + "." + TokenPart(mac);
}

// These forgeries come from RFC 8725, section 2, and from the CVEs named below.
TEST_P(JwtTest, RejectsKnownForgeries) {
  const auto jwt = Open(keys_.public_key, keys_.private_key);
  const std::string good = *jwt->Sign({"root", 1}, seconds(0));
  const std::string text = good.substr(0, good.rfind('.') + 1);
  const std::string signature = *FromBase64(good.substr(text.size()), Base64Form::kUrlBare);
  const std::string claims = R"({"revision":1,"username":"root"})";
  for (const std::string& forged : {
           TokenPart(R"({"alg":"none"})") + "." + TokenPart(claims) + ".",
           TokenPart(R"({"alg":"nOnE"})") + "." + TokenPart(claims) + "." + TokenPart(signature),
           // The public key is used as an HMAC secret (CVE-2015-9235).
           Hs256Token(R"({"alg":"HS256"})", claims, keys_.public_key),
           // The token contains or names its own key (CVE-2018-0114).
           Hs256Token(R"({"alg":"HS256","jwk":{"kty":"oct","k":"eA"}})", claims, "x"),
           Hs256Token(R"({"alg":"HS256","kid":"/dev/null"})", claims, ""),
           // The signature is all zeros (CVE-2022-21449), empty, truncated, or followed by extra
           // bytes.
           text + TokenPart(std::string(signature.size(), '\0')),
           text,
           text + TokenPart(signature.substr(0, signature.size() / 2)),
           good + ".",
           good + std::string(1, '\0'),
       }) {
    EXPECT_FALSE(jwt->Verify(forged, seconds(0)).has_value()) << forged;
  }
}

TEST(JwtMethodTest, ClaimsMustHaveTheirTypes) {
  const auto jwt = *Jwt::Open({"HS256", "", "secret", seconds(10)});
  const auto accepts = [&](std::string_view claims) {
    return jwt->Verify(Hs256Token(R"({"alg":"HS256"})", claims, "secret"), seconds(5)).has_value();
  };
  EXPECT_TRUE(accepts(R"({"revision":1,"username":"a"})"));
  for (const char* bad :
       {R"({"revision":1,"username":"a","exp":"9"})", R"({"revision":1,"username":"a","nbf":6})",
        R"({"revision":-1,"username":"a"})", R"({"revision":1,"username":["a"]})",
        R"({"username":"a"})", "[]"}) {
    EXPECT_FALSE(accepts(bad)) << bad;
  }
}

TEST(JwtMethodTest, EncryptedKeyIsRejectedWithoutAPrompt) {
  EVP_PKEY* const key = EVP_EC_gen("P-256");
  BIO* const pem = BIO_new(BIO_s_mem());
  char phrase[] = "secret";
  PEM_write_bio_PrivateKey(pem, key, EVP_aes_128_cbc(), nullptr, 0, nullptr, phrase);
  EVP_PKEY_free(key);
  EXPECT_EQ(Message(Jwt::Open({"ES256", "", Text(pem)}).status()),
            "auth: the private key is encrypted; remove the pass phrase");
}

INSTANTIATE_TEST_SUITE_P(
    Methods,
    JwtTest,
    ::testing::Values("HS256", "HS512", "RS256", "PS384", "ES256", "ES384", "ES512", "EdDSA"));

// A token must be rejected if its "alg" is "none" or differs from the configured method, even if it
// was signed with the right key.
TEST(JwtMethodTest, TheTokenDoesNotChooseItsMethod) {
  const auto jwt = *Jwt::Open({"HS256", "", "secret", seconds(10)});
  const auto other = *Jwt::Open({"HS512", "", "secret", seconds(10)});
  EXPECT_FALSE(jwt->Verify(*other->Sign({"alice", 1}, seconds(0)), seconds(0)).has_value());
  const std::string bare = ToBase64(R"({"alg":"none","typ":"JWT"})", Base64Form::kUrlBare) + "." +
                           ToBase64(R"({"revision":1,"username":"root"})", Base64Form::kUrlBare) +
                           ".";
  EXPECT_FALSE(jwt->Verify(bare, seconds(0)).has_value());
}

// The header and the claims match golang-jwt's byte for byte. The expected signature was computed
// with Python's hmac module.
TEST(JwtMethodTest, SignsWhatGolangJwtSigns) {
  const auto jwt = *Jwt::Open({"HS256", "", "secret", seconds(300)});
  const ErrorOr<std::string> token = jwt->Sign({"root", 2}, seconds(1700000000));
  EXPECT_EQ(*token,
            "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9."
            "eyJleHAiOjE3MDAwMDAzMDAsInJldmlzaW9uIjoyLCJ1c2VybmFtZSI6InJvb3QifQ."
            "zo0TwZHCliuDo8b8MquTQLU7YCBHvOUFyIWEmyNSHzc");
}

TEST(JwtMethodTest, ReportsInvalidOptions) {
  const Pems keys = Generate("ES256");
  const Pems others = Generate("ES256");
  const auto text = [](JwtOptions options) {
    return std::string(Message(Jwt::Open(std::move(options)).status()));
  };
  EXPECT_EQ(text({"none", "", "x"}), "auth: invalid auth options");
  EXPECT_EQ(text({"HS256", "", ""}), "auth: missing key data");
  EXPECT_EQ(text({"ES256", "", ""}), "auth: missing key data");
  EXPECT_EQ(text({"ES256", others.public_key, keys.private_key}),
            "auth: public and private keys don't match");
  EXPECT_EQ(text({"RS256", "", keys.private_key}),
            "auth: the key type does not match sign-method RS256");
  EXPECT_EQ(text({"ES256", "", "x"}), "auth: cannot parse a JWT key; it must be in PEM format");
}

}  // namespace
}  // namespace mainstay::auth
