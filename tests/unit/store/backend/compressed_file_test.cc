// Tests what CompressedFile costs in space and reads, and how it treats truncation and damage.
#include "store/backend/compressed_file.h"

#include <gtest/gtest.h>

#include <optional>

#include "fmt/format.h"

#include "tests/sim/disk.h"
#include "tests/support/block_counts.h"

namespace mainstay::backend {
namespace {

class CompressedFileTest : public ::testing::Test {
 protected:
  static constexpr char kPath[] = "/file";

  CompressedFileTest() {
    disk_.SetContent(kPath, "");
    Load();
  }
  void Load(uint32_t salt = 7) {
    compressed_.reset();
    file_ = disk_.Open(kPath, OpenMode::kReadWrite).value();
    ASSERT_EQ(compressed_.emplace(*file_, salt).Load(), absl::OkStatus());
  }
  // Returns text that zstd alone can only halve. Two results share no long strings.
  std::string Text(size_t size) {
    std::string out;
    while (out.size() < size) {
      out += fmt::format("{:x}", random_.Next64());
    }
    return out.substr(0, size);
  }
  void Append(const std::vector<std::string>& pieces) {
    std::vector<size_t> sizes;
    const size_t start = content_.size();
    for (const std::string& piece : pieces) {
      content_ += piece;
      sizes.push_back(piece.size());
    }
    ASSERT_EQ(compressed_->Append(content_.substr(start), sizes), absl::OkStatus());
  }
  // Appends a base block, a raw block and a delta block.
  void AppendEachKind() {
    const std::string text = Text(2100);
    Append({text, "tiny", "changed" + text});
  }
  StatusOr<std::string> Read(uint64_t offset = 0, size_t length = 1 << 30) const {
    std::string out;
    MS_RETURN_IF_ERROR(compressed_->ReadAt(offset, length, &out));
    return out;
  }
  BlockCounts Blocks() const { return CountBlocks(disk_.Content(kPath)); }

  SeededRandom random_{1};
  sim::Disk disk_;
  std::unique_ptr<File> file_;
  std::optional<CompressedFile> compressed_;
  std::string content_;
};

TEST_F(CompressedFileTest, AnyRangeIsReadBackWithAndWithoutTheBlockTable) {
  AppendEachKind();
  Append({Text(600'000), Text(300), Text(300), ""});
  for (const bool finished : {false, true}) {
    ASSERT_EQ(finished ? compressed_->Finish() : Status(), absl::OkStatus());
    Load();
    ASSERT_EQ(Read().value(), content_);
    for (int i = 0; i < 100; ++i) {
      const size_t offset = random_.Below(i % 2 == 0 ? 5000 : content_.size());
      const size_t length = random_.Below(5000);
      ASSERT_EQ(Read(offset, length).value(), content_.substr(offset, length));
    }
  }
}

TEST_F(CompressedFileTest, ANewVersionTakesLittleSpaceEvenAfterOtherPieces) {
  std::string object = Text(10'000);
  Append({object, Text(10'000), Text(10'000)});
  const uint64_t before = compressed_->stored_bytes();
  for (int i = 0; i < 10; ++i) {
    Append({object.insert(random_.Below(object.size()), "an update")});
  }
  EXPECT_LT(compressed_->stored_bytes() - before, 5000U);
  EXPECT_EQ(Read().value(), content_);
}

TEST_F(CompressedFileTest, APieceOfAnySizeTakesAtMostTwoReads) {
  int reads = 0;
  disk_.FailReadsWhile([&reads](const std::string&) { return ++reads < 0; });
  for (const size_t size : {500U, 30'000U, 900'000U}) {
    std::string object = Text(size);
    for (int version = 0; version < 3; ++version) {
      Append({object.insert(100, "an update")});
      reads = 0;
      ASSERT_EQ(Read(content_.size() - object.size()).value(), object);
      EXPECT_TRUE(reads == 1 || reads == 2) << reads << " reads for " << size;
    }
  }
  disk_.FailReadsWhile([](const std::string&) { return false; });
}

TEST_F(CompressedFileTest, AReaderReadsASharedBaseOnceAndKeepsFilesApart) {
  const std::string text = Text(4999);
  Append({text + "0", text + "1", text + "2"});
  int reads = 0;
  disk_.FailReadsWhile([&reads](const std::string&) { return ++reads < 0; });
  CompressedFile::Reader reader;
  for (const size_t offset : {0U, 5000U, 10'000U}) {
    EXPECT_EQ(reader.Read(*compressed_, offset, 5000).value(), content_.substr(offset, 5000));
  }
  EXPECT_EQ(reads, 3);
  disk_.FailReadsWhile([](const std::string&) { return false; });

  const auto other_file = disk_.Open("/other", OpenMode::kCreate).value();
  CompressedFile other(*other_file, 8);
  const std::string other_text = Text(3000);
  ASSERT_EQ(other.Append(other_text, std::vector{other_text.size()}), absl::OkStatus());
  EXPECT_EQ(reader.Read(other, 0, 3000).value(), other_text);
  EXPECT_TRUE(absl::IsDataLoss(reader.Read(other, 1, 3000).status()));
  EXPECT_EQ(reader.Read(*compressed_, 10, 14'000).value(), content_.substr(10, 14'000));
}

TEST_F(CompressedFileTest, AReaderKeepsSeveralBasesOnlyAfterItHasMetADeltaBlock) {
  const std::string first = Text(4999), second = Text(4999);
  Append({first + "0", second + "0", first + "1", second + "1"});
  int reads = 0;
  disk_.FailReadsWhile([&reads](const std::string&) { return ++reads < 0; });
  CompressedFile::Reader reader;
  const auto reads_for_piece = [&](size_t piece) {
    reads = 0;
    EXPECT_EQ(reader.Read(*compressed_, piece * 5000, 5000).value(),
              content_.substr(piece * 5000, 5000));
    return reads;
  };
  EXPECT_EQ(reads_for_piece(0), 1);
  EXPECT_EQ(reads_for_piece(1), 1);
  EXPECT_EQ(reads_for_piece(2), 2);  // Its base block has been dropped.
  EXPECT_EQ(reads_for_piece(0), 0);
  EXPECT_EQ(reads_for_piece(3), 1);
  disk_.FailReadsWhile([](const std::string&) { return false; });
}

TEST_F(CompressedFileTest, IncompressiblePiecesShareOneHeader) {
  std::vector<std::string> pieces(50);
  for (std::string& piece : pieces) {
    while (piece.size() < 3000) {
      AppendBE64(&piece, random_.Next64());
    }
  }
  Append(pieces);
  EXPECT_EQ(compressed_->stored_bytes(), content_.size() + kBlockHeaderBytes);
  EXPECT_EQ(Read().value(), content_);
}

TEST_F(CompressedFileTest, SmallPiecesStayRaw) {
  Append(std::vector(50, std::string(kLargePieceBytes - 1, 'x')));
  EXPECT_EQ(disk_.Content(kPath).substr(kBlockHeaderBytes), content_);
}

TEST_F(CompressedFileTest, ASmallPieceIsReadFromASharedBlockOfAnEarlierVersion) {
  Append({Text(8000)});
  ASSERT_EQ(Blocks().base, 1U);
  EXPECT_EQ(Read(500, 500).value(), content_.substr(500, 500));
}

TEST_F(CompressedFileTest, ACutInsideABlockIsRecordedByTheNextAppendOrByFinish) {
  for (const size_t cut : {1000U, 2100U, 2102U, 3000U}) {
    for (const bool finished : {false, true}) {
      disk_.SetContent(kPath, content_ = "");
      Load();
      AppendEachKind();
      Load();
      ASSERT_EQ(compressed_->Truncate(cut), absl::OkStatus());
      content_.resize(cut);
      if (finished) {
        ASSERT_EQ(compressed_->Finish(), absl::OkStatus());
      } else {
        AppendEachKind();
      }
      Load();
      EXPECT_EQ(Read().value(), content_) << cut;
    }
  }
}

TEST_F(CompressedFileTest, DamageToAnyByteOfACompressedBlockNeverYieldsWrongContent) {
  const std::string text = Text(2100);
  Append({text, "changed" + text});
  ASSERT_EQ(Blocks().delta, 1U);
  const std::string unfinished = disk_.Content(kPath);
  ASSERT_EQ(compressed_->Finish(), absl::OkStatus());
  for (const std::string& intact : {unfinished, disk_.Content(kPath)}) {
    for (size_t byte = 0; byte < intact.size(); ++byte) {
      disk_.SetContent(kPath, intact);
      disk_.FlipBit(kPath, byte, static_cast<int>(byte % 8));
      Load();
      const StatusOr<std::string> read = Read();
      if (byte >= unfinished.size()) {
        ASSERT_EQ(read.value(), content_) << "the headers must replace a damaged table";
      } else if (read.ok()) {
        ASSERT_TRUE(read->size() < content_.size() && content_.starts_with(*read)) << byte;
      } else {
        ASSERT_TRUE(absl::IsDataLoss(read.status())) << read.status();
      }
    }
  }
}

TEST_F(CompressedFileTest, BlocksOfAnotherFileAreNotAccepted) {
  AppendEachKind();
  ASSERT_EQ(compressed_->Finish(), absl::OkStatus());
  Load(/*salt=*/8);
  EXPECT_EQ(compressed_->size(), 0U);
}

TEST_F(CompressedFileTest, AWriteDoesNotDependOnADamagedBaseBlock) {
  const std::string text = Text(3000);
  Append({text});
  disk_.FlipBit(kPath, 100, 0);
  Append({text});
  EXPECT_EQ(Read(text.size()).value(), text);
}

}  // namespace
}  // namespace mainstay::backend
