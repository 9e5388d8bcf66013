// Tests the sparse index from Raft indexes to positions in the WAL.
#include "store/wal/entry_offsets.h"

#include <gtest/gtest.h>

#include "fmt/format.h"

namespace mainstay::wal {
namespace {

class EntryOffsetsTest : public ::testing::Test {
 protected:
  EntryOffsetsTest() {
    offsets_.BeginSegment(0, "a");
    Record(1, 100);
    Record(2, 200);
    Record(3, 300);
  }
  void Record(uint64_t index, uint64_t offset) { offsets_.Record(Index(index), offset, 0); }
  std::string RunOf(uint64_t index) {
    const std::optional<EntryOffsets::Run> run = offsets_.Find(Index(index));
    return run ? fmt::format("[{}, {}) in {} at {}", run->first.value(), run->end.value(),
                             run->segment, run->offset)
               : "none";
  }

  EntryOffsets offsets_;
};

TEST_F(EntryOffsetsTest, ARunEndsAtItsSizeLimitAndWithItsSegment) {
  Record(4, 100 + EntryOffsets::kRunBytes - 1);
  Record(5, 100 + EntryOffsets::kRunBytes);
  offsets_.BeginSegment(1, "b");
  Record(6, 50);
  EXPECT_EQ(RunOf(2), "[1, 5) in a at 100");
  EXPECT_EQ(RunOf(6), "[6, 7) in b at 50");
  EXPECT_EQ(RunOf(7), "none");
}

TEST_F(EntryOffsetsTest, AnOverwriteStartsARunAndKeepsTheEarlierEntries) {
  Record(3, 400);
  EXPECT_EQ(RunOf(1), "[1, 3) in a at 100");
  EXPECT_EQ(RunOf(3), "[3, 4) in a at 400");
}

TEST_F(EntryOffsetsTest, AGapForgetsTheEarlierEntries) {
  Record(5, 400);
  EXPECT_EQ(RunOf(3), "none");
  EXPECT_EQ(RunOf(5), "[5, 6) in a at 400");
}

TEST_F(EntryOffsetsTest, ReleasedAndClearedPositionsDoNotReturn) {
  offsets_.Clear();
  offsets_.BeginSegment(0, "b");
  Record(1, 400);
  EXPECT_EQ(RunOf(1), "[1, 2) in b at 400");
  offsets_.Release(1);
  EXPECT_EQ(RunOf(1), "none");
}

}  // namespace
}  // namespace mainstay::wal
