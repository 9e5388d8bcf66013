// Tests how frames are told apart as valid, torn or corrupt, the payloads of records, and the
// helpers that read and zero a segment.
#include "store/wal/record.h"

#include <gtest/gtest.h>

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "store/wal/frame_reader.h"
#include "tests/sim/disk.h"

namespace mainstay::wal {
namespace {
namespace records {

using enum FrameResult;

// Returns a frame's length word, followed by the bytes `hex` and by `filler` more bytes.
std::string Framed(uint64_t word, std::string_view hex = "", size_t filler = 0) {
  std::string out(8, '\0');
  StoreLE(out.data(), word);
  return out + *Unhex(hex) + std::string(filler, 'x');
}

FrameResult ResultOf(const std::string& segment, uint64_t offset = 0) {
  uint32_t crc = 0;
  FrameView frame;
  return ReadFrame(segment, offset, &crc, &frame);
}

TEST(WalFrameResultTest, OnlyWhatAnInterruptedWriteCanLeaveIsTorn) {
  const std::string endless = "0880808080808080808080";
  // The records with the length 104 are cut off. Their content implies that length, unless noted.
  const std::tuple<const char*, std::string, FrameResult> cases[] = {
      {"a few zeros", std::string(7, '\0'), kEnd},
      {"part of a length", "\x08", kTorn},
      {"data after the end", Framed(0, "01"), kBad},
      {"an unaligned length", Framed(9), kBad},
      {"the largest length", Framed(kRecordBytesMax), kTorn},
      {"a larger length", Framed(kRecordBytesMax + 8), kBad},
      {"padding bits without their flag", Framed(0x0300000000000008, "0804108080808001"), kFrame},
      {"missing padding", Framed(0x8400000000000004, "08041000"), kTorn},
      {"a consistent head", Framed(104, "080210001a62", 27), kTorn},
      {"a head that implies another length", Framed(104, "080210001a61", 27), kBad},
      {"no type", Framed(104, "10001a64", 40), kBad},
      {"no checksum", Framed(104, "08021a64", 40), kBad},
      {"a type without an end", Framed(104, endless + "10001a59", 40), kBad},
      {"an overlong type", Framed(104, endless + "0010001a58", 40), kBad},
      {"a type that outlasts its record", Framed(8, "0880808080808080"), kBad}};
  for (const auto& [name, segment, result] : cases) {
    EXPECT_EQ(ResultOf(segment), result) << name;
  }
}

TEST(WalFrameResultTest, ALengthWhoseRecordIsInALostSectorIsTorn) {
  const std::string segment = std::string(kSectorBytes - 8, 'x') + Framed(8) + Framed(0);
  EXPECT_EQ(ResultOf(segment, kSectorBytes - 8), kTorn);
}

TEST(WalFrameResultTest, ARecordWithoutDataTakesNoneFromItsNeighbors) {
  // The record fills its frame. The next length, 26, looks like the tag of the data field.
  const std::string segment = Framed(8, "0804108080808001") + Framed(26);
  uint32_t crc = 0;
  FrameView frame{.data = "of the previous frame"};
  ASSERT_EQ(ReadFrame(segment, 0, &crc, &frame), kFrame);
  EXPECT_EQ(frame.data, "");
}

TEST(WalPayloadTest, TheInstanceIsKeptAndUnknownFieldsAreSkipped) {
  const std::string unknown = *Unhex("4a01ff");
  const Metadata metadata{MemberId(1), ClusterId(2), 3};
  EXPECT_EQ(DecodeMetadata(EncodeMetadata(metadata) + unknown), metadata);
  const raft::SnapshotMeta meta{{.voters = {MemberId(1)}}, Index(7), Term(3)};
  EXPECT_EQ(DecodeSnapshotRecord(EncodeSnapshot(meta) + unknown).value(), meta);
}

class WalSegmentFileTest : public ::testing::Test {
 protected:
  std::unique_ptr<File> FileWith(const std::string& bytes) {
    disk_.SetContent("/segment", bytes);
    return disk_.Open("/segment", OpenMode::kReadWrite).value();
  }
  sim::Disk disk_;
};

TEST_F(WalSegmentFileTest, ZeroChangesOnlyItsRange) {
  ASSERT_EQ(Zero(*FileWith(std::string(9000, 'x')), 10, 5010), Status());
  EXPECT_TRUE(disk_.Content("/segment") == std::string(9000, 'x').replace(10, 5000, 5000, '\0'));
}

TEST_F(WalSegmentFileTest, TheDataEndsAfterTheLastNonzeroByte) {
  EXPECT_EQ(EndOfData(*FileWith("xxxx"), 1).value(), 4u);
  for (const size_t at : {0u, 1u, 300'000u, (512u << 10) - 1}) {
    std::string bytes(512 << 10, '\0');
    bytes[at] = 'x';
    EXPECT_EQ(EndOfData(*FileWith(bytes), 0).value(), at + 1);
  }
}

TEST_F(WalSegmentFileTest, AReaderDoesNotLoadTheUnusedPartOfASegment) {
  const std::unique_ptr<File> file = FileWith(std::string(1 << 20, '\0'));
  int reads = 0;
  disk_.FailReadsWhile([&](const std::string&) { return ++reads > 1; });
  uint32_t crc = 0;
  FrameView frame;
  EXPECT_EQ(FrameReader(*file, 0, &crc).Next(&frame).value(), kEnd);
}

}  // namespace records
}  // namespace
}  // namespace mainstay::wal
