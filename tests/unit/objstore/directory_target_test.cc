// Tests the failures that only a directory target can have.
#include <memory>
#include <string>

#include "gmock/gmock.h"
#include "gtest/gtest.h"

#include "base/env/file_system.h"
#include "objstore/target.h"
#include "tests/support/test_dir.h"

namespace mainstay::objstore {
namespace {

using ::testing::HasSubstr;
using ::testing::IsEmpty;

class DirectoryTargetTest : public ::testing::Test {
 protected:
  const testing::TestDir dir_;
  const std::unique_ptr<Target> target_ = OpenDirectoryTarget(dir_.path(), {});
};

TEST_F(DirectoryTargetTest, AFileInPlaceOfADirectoryFailsTheWriteAndIsKept) {
  ASSERT_EQ(target_->Put("a/file", "kept"), Status());
  EXPECT_THAT(target_->Put("a/file/b/c", "x").ToString(),
              HasSubstr("create directory " + dir_.path() + "/a/file/b"));
  EXPECT_EQ(target_->Get("a/file", 0, 9).value(), "kept");
  EXPECT_THAT(target_->List("a/tmp/", "").value(), IsEmpty());
}

TEST_F(DirectoryTargetTest, ATruncatedUploadDoesNotReplaceAnObject) {
  ASSERT_EQ(target_->Put("a/b", "old"), Status());
  const std::unique_ptr<Upload> upload = target_->BeginUpload("a/b", 4).value();
  ASSERT_EQ(upload->Append("ne"), Status());
  const std::string part = dir_.path() + "/a/tmp/" + target_->List("a/tmp/", "")->at(0);
  ASSERT_EQ(WriteFileAtomically(PosixFileSystem(), part, "n"), Status());
  EXPECT_TRUE(absl::IsDataLoss(upload->Finish()));
  EXPECT_EQ(target_->Get("a/b", 0, 9).value(), "old");
}

}  // namespace
}  // namespace mainstay::objstore
