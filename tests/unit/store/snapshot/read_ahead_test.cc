// Tests that ReadAhead returns the file's bytes in any order of reads, while its pass sees each byte
// once.
#include "store/snapshot/read_ahead.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>

#include "base/env/random.h"
#include "tests/sim/disk.h"

namespace mainstay::snapshot {
namespace {

class ReadAheadTest : public testing::Test {
 protected:
  static constexpr size_t kChunk = ReadAhead::kChunkBytes;

  ReadAheadTest() {
    for (char& c : content_) {
      c = static_cast<char>(random_.Next64());
    }
    disk_.SetContent("/snap/db", content_);
    file_ = disk_.Open("/snap/db", OpenMode::kRead).value();
  }
  // Returns a ReadAhead whose pass is collected in passed_.
  ReadAhead NewPass() {
    passed_.clear();
    return ReadAhead(*file_, [this](uint64_t offset, std::string_view chunk) {
      EXPECT_EQ(offset, passed_.size());
      passed_ += chunk;
    });
  }
  void ExpectRead(ReadAhead& pass, size_t offset, size_t length) {
    std::string read = "stale";
    ASSERT_EQ(pass.ReadAt(offset, length, &read), Status());
    EXPECT_TRUE(read == content_.substr(offset, length)) << offset << " " << length;
  }

  SeededRandom random_{1};
  std::string content_ = std::string(6 * kChunk + 100, '\0');
  std::string passed_;
  sim::Disk disk_;
  std::unique_ptr<File> file_;
};

TEST_F(ReadAheadTest, ReadsInAnyOrderReturnTheFileAndLeaveThePassComplete) {
  for (int round = 0; round < 20; ++round) {
    ReadAhead pass = NewPass();
    for (int i = 0; i < round; ++i) {
      const size_t offset = random_.Below(content_.size() + 1);
      ExpectRead(pass, offset, random_.Below(3 * kChunk));
    }
    ASSERT_EQ(pass.PassUpTo(content_.size()), Status());
    EXPECT_TRUE(passed_ == content_);
    EXPECT_TRUE(absl::IsDataLoss(pass.PassUpTo(content_.size() + 1)));
  }
}

TEST_F(ReadAheadTest, OnlyReadsNearThePassMoveIt) {
  ReadAhead pass = NewPass();
  ExpectRead(pass, 5 * kChunk, 100);
  EXPECT_EQ(passed_.size(), 0u);
  ExpectRead(pass, 100, 2 * kChunk);
  EXPECT_EQ(passed_.size(), 3 * kChunk);
  ExpectRead(pass, 0, 100);
  EXPECT_EQ(passed_.size(), 3 * kChunk);
  ExpectRead(pass, 4 * kChunk - 1, 1);
  EXPECT_EQ(passed_.size(), 4 * kChunk);
}

TEST_F(ReadAheadTest, AnUnreadableChunkFailsOnlyThoseWhoNeedIt) {
  ReadAhead pass = NewPass();
  bool is_first = true;
  disk_.FailReadsWhile([&](const std::string&) { return std::exchange(is_first, false); });
  ExpectRead(pass, 100, 100);
  EXPECT_FALSE(is_first);

  disk_.FailReadsWhile([](const std::string&) { return true; });
  std::string read;
  EXPECT_FALSE(pass.ReadAt(100, 100, &read).ok());
  EXPECT_FALSE(pass.PassUpTo(content_.size()).ok());

  disk_.FailReadsWhile([](const std::string&) { return false; });
  ASSERT_EQ(pass.PassUpTo(content_.size()), Status());
  EXPECT_TRUE(passed_ == content_);
}

}  // namespace
}  // namespace mainstay::snapshot
