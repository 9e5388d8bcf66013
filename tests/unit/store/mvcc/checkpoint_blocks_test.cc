// Tests the blocks of an index checkpoint: their exact bytes, where they end, which state of the
// store each one shows, and that malformed ones are rejected even if their checksums match.
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/parallel.h"
#include "store/mvcc/index_checkpoint.h"
#include "tests/sim/disk.h"
#include "tests/unit/store/mvcc/heap_growth.h"

namespace mainstay::mvcc::checkpoint_blocks {
namespace {

constexpr char kPath[] = "/store/key-index";
constexpr uint64_t kId = 17;

std::string Numbers(std::initializer_list<uint64_t> numbers) {
  std::string out;
  for (const uint64_t number : numbers) {
    AppendVarint(&out, number);
  }
  return out;
}

// Returns a checkpoint in which blocks with these payloads follow the block with the ID.
std::string FileOf(std::vector<std::string> payloads) {
  payloads.insert(payloads.begin(), "ncheckpoint 17");
  std::string out;
  for (const std::string& payload : payloads) {
    char header[8];
    StoreLE(header, static_cast<uint32_t>(payload.size()));
    StoreLE(header + 4, Crc32c(payload));
    out.append(header, sizeof header).append(payload);
  }
  return out;
}

// These functions return valid parts of a payload.
std::string KeyBytes() {
  return Numbers({0, 1}) + "a";
}
std::string VersionBytes(bool has_older = false) {
  return Numbers({has_older, 2, 0, 0, 1, 0, 0, 0});
}
std::string Totals(uint64_t keys) {
  return "t" + Numbers({keys, 33, 1, 2, 8, 0, 0});
}

class CheckpointBlocksTest : public testing::Test {
 protected:
  CheckpointBlocksTest() { EXPECT_TRUE(disk_.MakeDirs("/store").ok()); }
  ~CheckpointBlocksTest() override { DestroyTree(tree_.root()); }

  void Add(const std::string& key, const KeyVersion& version) {
    const Position position = tree_.Find(key);
    tree_.Set(position, KeyRecord::Make(key, version, position.record), &garbage_);
  }
  // Writes the checkpoint. Each state that it fetches has one more removal and a longer value log.
  Status Save() {
    disk_.SetContent(kPath, "");
    states_ = 0;
    return WriteIndex(*disk_.Open(kPath, OpenMode::kReadWrite).value(), kId, [this] {
      auto state = std::make_shared<PublishedState>();
      state->root = tree_.root();
      state->totals = {.next_address = 1000 + 100 * states_, .next_removal = 50 + states_};
      ++states_;
      last_state_ = state;
      return state;
    });
  }
  // Returns the first byte of each block's payload.
  std::string BlockKinds() const {
    const std::string file = disk_.Content(kPath);
    std::string out;
    for (size_t at = 0; at < file.size(); at += 8 + LoadLE<uint32_t>(file.data() + at)) {
      out += file[at + 8];
    }
    return out;
  }
  Status Load(const std::string& file) {
    disk_.SetContent(kPath, file);
    const StatusOr<LoadedIndex> index = ReadIndex(disk_, kPath, kId);
    if (index.ok()) {
      Free(*index);
    }
    return index.status();
  }
  // Expects that the saved checkpoint loads as a tree with the same keys and the same usage.
  void ExpectRoundTrip() {
    TreeEditor loaded(nullptr);
    loaded.BulkLoad(ReadIndex(disk_, kPath, kId).value().keys);
    EXPECT_EQ(TotalUsage(loaded.root()), TotalUsage(tree_.root()));
    TreeCursor cursor(tree_.root());
    for (cursor.Seek(""); cursor.Valid(); cursor.Next()) {
      EXPECT_NE(FindKey(loaded.root(), cursor.record()->key()), nullptr);
    }
    DestroyTree(loaded.root());
  }

  const SingleThreadedScope single_threaded_;
  sim::Disk disk_;
  Garbage garbage_;
  TreeEditor tree_{nullptr};
  uint64_t states_ = 0;
  std::weak_ptr<PublishedState> last_state_;
};

TEST_F(CheckpointBlocksTest, TheBytesOfACheckpointAreStable) {
  ASSERT_TRUE(Save().ok());
  EXPECT_EQ(Hex(disk_.Content(kPath)), Hex(FileOf({"t" + Numbers({0, 0, 0, 0, 1000, 50, 50})})));

  Add("/registry/a", {.mod = 5, .create = 2, .version = 3, .lease = 7, .address = 40, .bytes = 20});
  Add("/registry/a", {.mod = 9, .address = 90, .sub = 1, .bytes = 13, .tombstone = true});
  Add("/registry/bc", {.mod = 6, .create = 6, .version = 1, .bytes = 30, .short_crc = 999});
  ASSERT_TRUE(Save().ok());
  const std::string keys = "k" + Numbers({0, 11}) + "/registry/a" +
                           Numbers({13 << 2 | 3, 9, 1, 9, 0, 0, 90, 0}) +
                           Numbers({20 << 2, 5, 0, 3, 3, 7, 40, 0}) + Numbers({10, 2}) + "bc" +
                           Numbers({30 << 2, 6, 0, 0, 1, 0, 0, 999});
  const std::string totals = "t" + Numbers({2, 47 + 53 + 63, 3, 9, 1000, 50, 50});
  EXPECT_EQ(Hex(disk_.Content(kPath)), Hex(FileOf({keys, totals})));
}

TEST_F(CheckpointBlocksTest, BinaryKeysKeepTheBytesInWhichTheyDiffer) {
  for (const char* prefix : {"/binary/", "/others/"}) {
    for (int bits = 0; bits < 256; ++bits) {
      std::string key = prefix;
      for (int i = 0; i < 8; ++i) {
        key += static_cast<char>(bits >> i & 1);
      }
      Add(key, {.mod = 2, .create = 2, .version = 1});
    }
  }
  ASSERT_TRUE(Save().ok());
  ExpectRoundTrip();
}

TEST_F(CheckpointBlocksTest, OnlyAKeyWithMoreVersionsContinuesInTheNextBlock) {
  const std::string huge(300 << 10, 'k');
  Add("a" + huge, {.mod = 2});
  for (const int64_t revision : {3, 4, 5}) {
    Add("b" + huge, {.mod = revision});
  }
  Add("c", {.mod = 6});
  ASSERT_TRUE(Save().ok());
  EXPECT_EQ(BlockKinds(), "nkukkt");
  EXPECT_EQ(states_, 3u);
  ExpectRoundTrip();
}

TEST_F(CheckpointBlocksTest, LaterBlocksOmitTheVersionsThatWereWrittenSinceTheFirst) {
  Add(std::string(200 << 10, 'a'), {.mod = 2});
  Add("new", {.mod = 5, .address = 1050});
  Add("updated", {.mod = 3, .address = 999});
  Add("updated", {.mod = 4, .address = 1000});
  disk_.FailWhen([this](const sim::DiskStep&) {
    EXPECT_TRUE(last_state_.expired()) << "a slow write must not pin the state";
    return Status();
  });
  ASSERT_TRUE(Save().ok());
  const LoadedIndex index = ReadIndex(disk_, kPath, kId).value();
  EXPECT_EQ(index.logical_bytes, 2 * kEtcdVersionOverheadBytes);
  EXPECT_EQ(index.position.revision, 3);
  EXPECT_EQ(index.position.records_end, 1000u);
  EXPECT_EQ(index.position.removals_from, 50u);
  EXPECT_EQ(index.position.removals_to, 51u);
  Free(index);
}

TEST_F(CheckpointBlocksTest, EachFailedWriteOrReadIsReportedAsSuch) {
  Add(std::string(300 << 10, 'k'), {.mod = 2});
  Add(std::string(300 << 10, 'k'), {.mod = 3});
  const Status error = Unavailable("injected");
  for (uint64_t block = 1; block <= 4; ++block) {
    disk_.FailAt(disk_.steps() + block, error);
    EXPECT_EQ(Save(), error) << block;
  }
  ASSERT_TRUE(Save().ok());
  const std::string file = disk_.Content(kPath);
  for (int failing = 1, reads = 1; reads >= failing - 1; ++failing) {
    reads = 0;
    disk_.FailReadsWhile([&](const std::string&) { return ++reads == failing; });
    const Status status = Load(file);
    EXPECT_EQ(CauseOf(status) == Cause::kDevice, reads >= failing) << status;
  }
}

TEST_F(CheckpointBlocksTest, EachCutAndEachFlippedBitIsDetected) {
  const std::string file = FileOf({"k" + KeyBytes() + VersionBytes(), Totals(1)});
  ASSERT_EQ(Load(file), Status());
  for (size_t at = 0, block = 0; at < file.size(); ++at) {
    if (at == block + 8 + LoadLE<uint32_t>(file.data() + block)) {
      block = at;
    }
    // A length that exceeds the file is refused before any memory is allocated for it.
    const char* const why =
        at < block + 8 ? "the checkpoint is truncated" : "a block has no valid length";
    EXPECT_EQ(Message(Load(file.substr(0, at))), why) << at;
    std::string flipped = file;
    flipped[at] ^= 4;
    EXPECT_TRUE(absl::IsDataLoss(Load(flipped))) << at;
  }
}

TEST_F(CheckpointBlocksTest, MalformedKeysAreRejectedHoweverManyTheTotalsExpect) {
  const std::string key = KeyBytes(), version = VersionBytes(), overlong(kVarintMax, '\x80');
  std::vector<std::vector<std::string>> cases = {
      {""},
      {"k" + overlong + Numbers({0}) + version},
      {"k" + Numbers({0}) + overlong + version},
      {"k" + Numbers({1, 0}) + version},  // The first key shares a byte with no other.
      {"k" + Numbers({0, UINT64_MAX}) + version},
      {"k" + key + overlong + version.substr(1)},
      {"k" + key + VersionBytes(/*has_older=*/true)},
      {"u" + key + version, "k"}};
  for (size_t size = 1; size < key.size() + version.size(); ++size) {
    cases.push_back({"k" + (key + version).substr(0, size)});
  }
  for (std::vector<std::string>& blocks : cases) {
    blocks.emplace_back();
    for (const uint64_t keys : {0u, 1u}) {
      blocks.back() = Totals(keys);
      EXPECT_TRUE(absl::IsDataLoss(Load(FileOf(blocks)))) << Hex(blocks[0]) << " " << keys;
    }
  }
}

TEST_F(CheckpointBlocksTest, TheTotalsMustBeCompleteAndMatchTheKeys) {
  const std::string good = Totals(1);
  for (const std::string& totals :
       {Totals(0), Totals(2), "?" + good.substr(1), good.substr(0, good.size() - 1)}) {
    const std::string file = FileOf({"k" + KeyBytes() + VersionBytes(), totals});
    EXPECT_TRUE(absl::IsDataLoss(Load(file))) << Hex(totals);
  }
}

TEST_F(CheckpointBlocksTest, TheKeysOfARejectedCheckpointAreFreed) {
  const std::string key = Numbers({0, 100'000}) + std::string(100'000, 'k');
  const std::string file = FileOf({"k" + key + VersionBytes(), Totals(2)});
  EXPECT_LT(HeapBytesLeftBy([&] { EXPECT_FALSE(Load(file).ok()); }), kHeapNoiseBytes);
}

}  // namespace
}  // namespace mainstay::mvcc::checkpoint_blocks
