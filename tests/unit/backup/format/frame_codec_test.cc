// Tests the encryption and the signatures of objects.
#include "backup/format/frame_codec.h"

#include <string>
#include <vector>

#include "gmock/gmock.h"
#include "gtest/gtest.h"

#include "tests/unit/backup/archive_fixture.h"

namespace mainstay::backup {
namespace {

TEST_F(BackupArchiveTest, KeyedCodecRejectsModifiedTruncatedMovedOrPlaintextObjects) {
  const std::string frame = codec_.Encode("n", 1, "content");
  const std::string document = codec_.Sign("n", R"({"a":1})");
  EXPECT_EQ(*codec_.Decode("n", 1, frame, 7), "content");
  EXPECT_EQ((*codec_.Verify("n", document))["a"].Signed(), 1);
  EXPECT_NE(frame, codec_.Encode("n", 1, "content"));
  std::vector<std::string> forged = {
      FrameCodec().Encode("n", 1, "content"), FrameCodec().Sign("n", "{}"),
      codec_.Encode("m", 1, "content"),       codec_.Encode("n", 2, "content"),
      codec_.Encode("n", 1, "too large"),     codec_.Sign("m", "{}")};
  for (const std::string& whole : {frame, document}) {
    for (size_t i = 0; i < whole.size(); ++i) {
      forged.emplace_back(whole)[i] ^= 1;
      forged.push_back(whole.substr(0, i));
    }
  }
  for (const std::string& bytes : forged) {
    EXPECT_TRUE(IsBadObject(codec_.Decode("n", 1, bytes, 7).status()));
    EXPECT_TRUE(IsBadObject(codec_.Verify("n", bytes).status()));
  }
}

}  // namespace
}  // namespace mainstay::backup
