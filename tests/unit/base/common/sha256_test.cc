// Tests SHA-256 against the examples of FIPS 180.
#include "base/common/sha256.h"

#include <gtest/gtest.h>

#include "base/common/coding.h"

namespace mainstay {
namespace {

TEST(Sha256Test, MatchesKnownDigests) {
  EXPECT_EQ(Hex(Sha256Of("")), "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
  EXPECT_EQ(Hex(Sha256Of("abc")),
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
}

TEST(Sha256Test, ReadingTheDigestDoesNotEndTheHash) {
  RunningSha256 sha;
  sha.Add("a");
  EXPECT_EQ(sha.Digest(), Sha256Of("a"));
  sha.Add("");
  sha.Add("bc");
  EXPECT_EQ(sha.Digest(), Sha256Of("abc"));
}

}  // namespace
}  // namespace mainstay
