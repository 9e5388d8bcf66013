// Tests that password hashes are compatible with etcd's bcrypt hashes. The known hash is a test
// vector of golang.org/x/crypto/bcrypt, the library that etcd uses.
#include "store/auth/password.h"

#include <gtest/gtest.h>

namespace mainstay::auth {
namespace {

const std::string kAllMine = "$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga";

TEST(PasswordTest, VerifiesEtcdsHashes) {
  EXPECT_TRUE(VerifyPassword("allmine", kAllMine));
  EXPECT_FALSE(VerifyPassword("allmin", kAllMine));
  EXPECT_FALSE(VerifyPassword("allmine", kAllMine.substr(0, 59) + "b"));
  EXPECT_FALSE(VerifyPassword("", ""));
  EXPECT_FALSE(VerifyPassword("x", std::string(60, 'x')));
}

TEST(PasswordTest, HashesHaveEtcdsFormatAndVerify) {
  const Salt salt{'s', 'a', 'l', 't'};
  for (const std::string password : {"", "pass",
                                     "\xff\xa3"
                                     "345",
                                     "pa\xc3\x9fwort"}) {
    const ErrorOr<std::string> hash = HashPassword(password, kCostMin, salt);
    ASSERT_TRUE(hash.ok());
    EXPECT_EQ(hash->size(), 60u);
    EXPECT_EQ(hash->substr(0, 7), "$2a$04$");
    EXPECT_TRUE(VerifyPassword(password, *hash));
    EXPECT_FALSE(VerifyPassword(password + "x", *hash));
  }
}

TEST(PasswordTest, RejectsPasswordsThatBcryptWouldTruncate) {
  EXPECT_TRUE(HashPassword(std::string(72, 'x'), kCostMin, {}).ok());
  EXPECT_EQ(HashPassword(std::string(73, 'x'), kCostMin, {}).error(), Error::kPasswordTooLong);
  EXPECT_EQ(HashPassword(std::string_view("a\0b", 3), kCostMin, {}).error(), Error::kAuthFailed);
  const ErrorOr<std::string> a = HashPassword("a", kCostMin, {});
  EXPECT_FALSE(VerifyPassword(std::string_view("a\0b", 3), *a));
}

}  // namespace
}  // namespace mainstay::auth
