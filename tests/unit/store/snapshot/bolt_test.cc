// Tests the bbolt writer and reader. Random databases must survive a round trip, and the reader
// must handle truncated and corrupted files safely.
#include <gtest/gtest.h>

#include <cstring>

#include "base/env/random.h"
#include "store/snapshot/bolt_format.h"
#include "store/snapshot/bolt_reader.h"
#include "store/snapshot/bolt_writer.h"
#include "tests/sim/disk.h"
#include "tests/support/bolt_database.h"

namespace mainstay::snapshot {
namespace {

constexpr char kPath[] = "/snap/db";

StatusOr<Tree> Read(const std::string& database) {
  sim::Disk disk;
  disk.SetContent(kPath, database);
  const std::unique_ptr<File> file = disk.Open(kPath, OpenMode::kRead).value();
  MS_ASSIGN_OR_RETURN(BoltReader reader, BoltReader::Open(*file));
  Tree out;
  MS_RETURN_IF_ERROR(reader.Walk(
      [&](std::string_view bucket) {
        out[std::string(bucket)];
        return absl::OkStatus();
      },
      [&](std::string_view bucket, std::string_view key, std::string_view value) {
        out[std::string(bucket)][std::string(key)] = value;
        return absl::OkStatus();
      }));
  return out;
}

std::string RandomText(SeededRandom& random, size_t bytes) {
  std::string out(bytes, '\0');
  for (char& c : out) {
    c = static_cast<char>(random.Next64());
  }
  return out;
}

Tree RandomTree(uint64_t seed) {
  SeededRandom random(seed);
  Tree out;
  for (const char* name : {"alarm", "auth", "key", "lease", "meta"}) {
    auto& pairs = out[name];
    constexpr uint64_t kSizes[] = {0, 3, 40, 400, 4000};
    const uint64_t count = kSizes[random.Below(5)];
    for (uint64_t i = 0; i < count; ++i) {
      const size_t key_bytes = 1 + random.Below(random.Below(20) == 0 ? 2000 : 30);
      const size_t value_bytes = random.Below(random.Below(50) == 0 ? 20000 : 100);
      pairs[RandomText(random, key_bytes)] = RandomText(random, value_bytes);
    }
  }
  return out;
}

TEST(BoltTest, RoundTripsRandomDatabases) {
  for (uint64_t seed = 1; seed <= 12; ++seed) {
    SCOPED_TRACE(seed);
    const Tree tree = RandomTree(seed);
    const StatusOr<Tree> read = Read(BoltDatabase(tree));
    ASSERT_TRUE(read.ok()) << read.status().ToString();
    EXPECT_TRUE(*read == tree);
  }
}

TEST(BoltTest, MoreBucketsThanFitInOnePageRoundTrip) {
  Tree tree;
  for (int i = 0; i < 300; ++i) {
    tree["bucket " + std::to_string(i)]["key"] = std::to_string(i);
  }
  EXPECT_TRUE(Read(BoltDatabase(tree)).value() == tree);
}

TEST(BoltTest, ABranchWithoutChildrenIsDamageAndNotAnEmptyBucket) {
  Tree tree;
  for (int i = 0; i < 10; ++i) {
    tree["key"][std::to_string(i)] = std::string(1000, 'v');
  }
  std::string database = BoltDatabase(tree);
  // A page header has the flags at offset 8, where 1 means a branch, and the count at offset 10.
  size_t page = 2 * 4096;
  while (database.at(page + 8) != 1) {
    page += 4096;
  }
  database[page + 10] = 0;
  EXPECT_TRUE(Message(Read(database).status()).ends_with("a branch without children"));
}

TEST(BoltTest, AFileThatShrinksWhileItIsReadIsDamaged) {
  sim::Disk disk;
  disk.SetContent(kPath, BoltDatabase({{"key", {{"a", "b"}}}}));
  const std::unique_ptr<File> file = disk.Open(kPath, OpenMode::kReadWrite).value();
  BoltReader reader = BoltReader::Open(*file).value();
  ASSERT_EQ(file->Truncate(2 * 4096 + 100), Status());
  const Status status =
      reader.Walk([](auto) { return Status(); }, [](auto, auto, auto) { return Status(); });
  EXPECT_TRUE(Message(status).ends_with("truncated")) << status;
}

// The page layout that is computed from keys and value sizes alone must equal the layout that is
// actually written. A snapshot sender needs the layout in advance, because bbolt's meta pages
// describe it and come first in the file.
TEST(BoltTest, TheLayoutIsKnownWithoutValues) {
  for (uint64_t seed = 1; seed <= 12; ++seed) {
    const Tree tree = RandomTree(seed);
    std::string pages;
    BoltWriter writer(&pages);
    const BoltWriter::Layout made = WriteTree(writer, tree);
    BoltWriter measuring;
    for (const auto& [name, pairs] : tree) {
      measuring.BeginBucket(name);
      for (const auto& [key, value] : pairs) {
        measuring.AddSizeOnly(key, value.size());
      }
      measuring.EndBucket();
    }
    const BoltWriter::Layout measured = measuring.Finish();
    EXPECT_EQ(measured.pages, made.pages) << seed;
    EXPECT_EQ(measured.root_page, made.root_page) << seed;
  }
}

// Writes and reads back a bbolt database for every key count from 1 to 70. This makes each B+tree
// level end with every possible number of leftover children, and no branch page may get fewer than
// two. The keys are 1,500 bytes long, so 70 keys already give five levels.
TEST(BoltTest, BranchPagesAreWrittenEarlyAndHaveAtLeastTwoChildren) {
  Tree tree;
  for (int count = 1; count <= 70; ++count) {
    tree["key"][std::to_string(100 + count) + std::string(1500, 'k')] = std::string(2500, 'v');
    const std::string database = BoltDatabase(tree);
    ASSERT_TRUE(Read(database).value() == tree) << count;
    size_t first_branch = database.size();
    for (size_t at = 2 * kPageBytes; at < database.size(); at += kPageBytes) {
      if (database[at + 8] == kBranchPage) {
        first_branch = std::min(first_branch, at);
        EXPECT_GE(database[at + 10], 2) << count;
      }
    }
    EXPECT_LE(first_branch, 6 * kPageBytes) << count;
  }
}

TEST(BoltTest, LittleSpaceIsWastedForAnyValueSize) {
  for (const size_t bytes : {300u, 1070u, 2100u, 4100u}) {
    Tree tree;
    for (int i = 1000; i < 2000; ++i) {
      tree["key"][std::to_string(i)] = std::string(bytes, 'v');
    }
    EXPECT_LT(BoltDatabase(tree).size(), 1080 * (kElementBytes + 4 + bytes) + 5 * kPageBytes)
        << bytes;
  }
}

TEST(BoltTest, EqualContentHasEqualBytes) {
  EXPECT_EQ(BoltDatabase(RandomTree(3)), BoltDatabase(RandomTree(3)));
}

TEST(BoltTest, EmptyBucketsArePreserved) {
  const Tree tree = {{"a", {}}, {"b", {}}};
  EXPECT_EQ(Read(BoltDatabase(tree)).value(), tree);
}

TEST(BoltTest, TruncatedFileIsRejected) {
  const std::string database = BoltDatabase(RandomTree(4));
  for (size_t cut = 0; cut < database.size(); cut += 997) {
    EXPECT_FALSE(Read(database.substr(0, cut)).ok()) << cut;
  }
}

// The writer puts the same information into both meta pages, so the reader can use either.
TEST(BoltTest, EitherMetaPageIsEnough) {
  const Tree tree = RandomTree(5);
  for (const size_t page : {size_t{0}, size_t{1}}) {
    std::string database = BoltDatabase(tree);
    std::fill_n(database.begin() + static_cast<ptrdiff_t>(page * kPageBytes), 100, '\0');
    EXPECT_TRUE(Read(database).value() == tree) << page;
  }
  std::string neither = BoltDatabase(tree);
  std::fill_n(neither.begin(), 2 * kPageBytes, '\0');
  EXPECT_TRUE(absl::IsInvalidArgument(Read(neither).status()));
}

TEST(BoltTest, AFlippedBitNeverMakesTheReaderMisbehave) {
  const Tree tree = {{"key", {{"a", "1"}, {"b", std::string(9000, 'x')}, {"c", "3"}}},
                     {"meta", {{"m", "n"}}}};
  const std::string database = BoltDatabase(tree);
  int rejected = 0;
  for (size_t bit = 0; bit < database.size() * 8; bit += 3) {
    std::string damaged = database;
    damaged[bit / 8] = static_cast<char>(damaged[bit / 8] ^ (1 << bit % 8));
    rejected += Read(damaged).ok() ? 0 : 1;
  }
  EXPECT_GT(rejected, 300);
}

// A branch page that lists itself as a child would send a naive reader into an endless loop.
TEST(BoltTest, CycleIsRejected) {
  const std::string database = BoltDatabase(RandomTree(6));
  int branches = 0;
  for (size_t at = 2 * kPageBytes; at < database.size(); at += kPageBytes) {
    uint16_t flags;
    uint64_t id;
    std::memcpy(&id, database.data() + at, 8);
    std::memcpy(&flags, database.data() + at + 8, 2);
    if (flags != kBranchPage || id != at / kPageBytes) {
      continue;
    }
    ++branches;
    std::string damaged = database;
    std::memcpy(damaged.data() + at + kHeaderBytes + 8, &id, 8);
    const Status status = Read(damaged).status();
    EXPECT_TRUE(absl::IsDataLoss(status)) << status.ToString();
  }
  EXPECT_GT(branches, 0);
}

}  // namespace
}  // namespace mainstay::snapshot
