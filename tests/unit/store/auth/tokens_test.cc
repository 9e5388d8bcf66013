// Tests the table of simple auth tokens: expiry, revocation, size limits and the token format.
#include "store/auth/tokens.h"

#include <gtest/gtest.h>

namespace mainstay::auth {
namespace {

using std::chrono::seconds;

TEST(TokensTest, EachUseRestartsTheTokensTtl) {
  Tokens tokens(seconds(10));
  tokens.Add("a", "alice", seconds(0));
  tokens.Add("b", "bob", seconds(1));
  EXPECT_EQ(tokens.Use("a", seconds(9)), "alice");
  EXPECT_EQ(tokens.Use("b", seconds(11)), std::nullopt);
  EXPECT_EQ(tokens.Use("a", seconds(18)), "alice");
  EXPECT_EQ(tokens.Use("a", seconds(28)), std::nullopt);
}

TEST(TokensTest, DropsTheTokensOfOneUserOrAll) {
  Tokens tokens(seconds(10));
  tokens.Add("a", "alice", seconds(0));
  tokens.Add("b", "alice", seconds(0));
  tokens.Add("c", "carol", seconds(0));
  tokens.DropUser("alice");
  EXPECT_EQ(tokens.Use("a", seconds(1)), std::nullopt);
  EXPECT_EQ(tokens.Use("b", seconds(1)), std::nullopt);
  EXPECT_EQ(tokens.Use("c", seconds(1)), "carol");
  tokens.Clear();
  EXPECT_EQ(tokens.Use("c", seconds(1)), std::nullopt);
}

TEST(TokensTest, FullTableEvictsTheTokenThatExpiresFirst) {
  Tokens tokens(seconds(10));
  for (size_t i = 0; i <= kTokensMax; ++i) {
    tokens.Add(std::to_string(i), "u", seconds(1));
  }
  EXPECT_EQ(tokens.Use("0", seconds(1)), std::nullopt);
  EXPECT_EQ(tokens.Use("1", seconds(1)), "u");
}

TEST(TokensTest, ParsesEtcdsTokenFormat) {
  const std::optional<SimpleToken> token = ParseToken("cvJhMvXqzQfRLtkb.1234");
  ASSERT_TRUE(token.has_value());
  EXPECT_EQ(token->letters, "cvJhMvXqzQfRLtkb");
  EXPECT_EQ(token->index, 1234u);
  for (const char* bad : {"", "x", "x.", "x.1y", "x.1.2", "x.-1"}) {
    EXPECT_FALSE(ParseToken(bad).has_value()) << bad;
  }
}

TEST(TokensTest, LongUserNamesFillTheTableSooner) {
  Tokens tokens(seconds(10));
  const std::string user(kTokenNameBytesMax / 4, 'u');
  for (int i = 0; i < 6; ++i) {
    tokens.Add(std::to_string(i), user, seconds(1));
  }
  EXPECT_FALSE(tokens.Use("1", seconds(1)).has_value());
  EXPECT_TRUE(tokens.Use("2", seconds(1)).has_value());
}

}  // namespace
}  // namespace mainstay::auth
