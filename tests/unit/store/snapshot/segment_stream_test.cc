// Tests the copy of a store as a segment stream. The copy must equal its source and work as a store
// of its own. No damage, on the sender's disk or on the way, may reach a store that is used.
#include "store/snapshot/segment_stream.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <functional>

#include "base/common/log.h"
#include "tests/support/segment_frames.h"

namespace mainstay::snapshot {
namespace {

using ::testing::HasSubstr;

// Returns all versions of a store, which it reads in full.
StatusOr<std::string> ContentOf(const SmallStore& store) {
  std::string out;
  MS_RETURN_IF_ERROR(
      store.store->View().ForEachRevision([&](std::string_view key, std::string_view record) {
        out.append(key).append(record);
        return absl::OkStatus();
      }));
  return out;
}

std::vector<std::string> SegmentsOf(const SmallStore& store) {
  std::vector<std::string> paths = store.disk.FilesBelow(SmallStore::kDir);
  std::erase_if(paths, [](const std::string& path) { return !path.ends_with(".rec"); });
  return paths;
}

class SegmentStreamTest : public ::testing::Test {
 protected:
  SegmentStreamTest() {
    SetLogLevel(LogLevel::kFatal);
    from_.Fill();
    stream_ = ReadToEnd(*from_.Export()->segments).value();
  }
  ~SegmentStreamTest() override { SetLogLevel(LogLevel::kInfo); }
  Index index() const { return from_.backend->applied().index; }
  // Returns the error of an import after `change`. The checksums of the stream are correct.
  std::string ErrorAfter(const std::function<void(std::vector<Frame>&)>& change) {
    std::vector<Frame> frames = DecodeFrames(stream_);
    change(frames);
    return std::string(Message(SmallStore(2).Import(EncodeFrames(frames), index())));
  }
  static auto First(std::vector<Frame>& frames, FrameKind kind) {
    return std::ranges::find(frames, kind, &Frame::kind);
  }

  SmallStore from_{1};
  std::string stream_;
};

TEST_F(SegmentStreamTest, TheSegmentsArriveAsTheyAreStored) {
  SmallStore to(2);
  ASSERT_EQ(to.Import(stream_, index()), Status());
  const std::vector<std::string> paths = SegmentsOf(from_);
  ASSERT_GE(paths.size(), 3u);
  ASSERT_EQ(SegmentsOf(to), paths);
  for (const std::string& path : paths) {
    EXPECT_EQ(to.disk.Content(path), from_.disk.Content(path)) << path;
  }
}

TEST_F(SegmentStreamTest, TheStreamMayBeSplitAnywhere) {
  for (size_t chunk_bytes = 1; chunk_bytes < 60; ++chunk_bytes) {
    SmallStore to(2);
    ASSERT_EQ(to.Import(stream_, index(), chunk_bytes), Status());
    EXPECT_EQ(ContentOf(to).value(), ContentOf(from_).value());
  }
}

TEST_F(SegmentStreamTest, TheCopySurvivesAPowerCutAndThenWorksLikeItsSource) {
  SmallStore to(2);
  ASSERT_EQ(to.Import(stream_, index()), Status());
  SeededRandom random(1);
  to.disk.PowerOff();
  to.disk.PowerOn(sim::Survival::kNothing, random);
  ASSERT_EQ(to.OpenBackend(), Status());
  ASSERT_EQ(to.OpenStore(), Status());
  for (SmallStore* store : {&from_, &to}) {
    store->Put("k2", std::string(500, 'n'));
    store->Compact();
    ASSERT_EQ(mvcc::CollectGarbage(*store->backend, /*everything=*/true), Status());
  }
  SmallStore third(3);
  ASSERT_EQ(third.Import(ReadToEnd(*to.Export()->segments).value(), index()), Status());
  EXPECT_EQ(ContentOf(third).value(), ContentOf(from_).value());
}

TEST_F(SegmentStreamTest, WritesAndGarbageCollectionDuringATransferDoNotChangeIt) {
  const std::string content = ContentOf(from_).value();
  const Index at = index();
  const SnapshotStreams streams = from_.Export().value();
  from_.Put("k2", "later");
  from_.Compact();
  ASSERT_EQ(mvcc::CollectGarbage(*from_.backend, /*everything=*/true), Status());
  SmallStore to(2);
  ASSERT_EQ(to.Import(ReadToEnd(*streams.segments).value(), at), Status());
  EXPECT_EQ(ContentOf(to).value(), content);
}

TEST_F(SegmentStreamTest, AnEmptyStoreCanBeCopied) {
  SmallStore empty(1), to(2);
  ASSERT_EQ(empty.OpenStore(), Status());
  ASSERT_EQ(to.Import(ReadToEnd(*empty.Export()->segments).value(), Index(1)), Status());
  to.Put("k", "v");
  EXPECT_THAT(ContentOf(to).value(), HasSubstr("v"));
}

TEST_F(SegmentStreamTest, AStoreThatIsMostlyGarbageIsOfferedOnlyAsADatabase) {
  SeededRandom random(1);
  std::string value(10'000, '\0');
  for (int i = 0; i < 20; ++i) {
    std::ranges::generate(value, [&random] { return static_cast<char>(random.Next64()); });
    from_.Put("large", value);
  }
  EXPECT_NE(from_.Export()->segments, nullptr);
  from_.Compact();
  EXPECT_EQ(from_.Export()->segments, nullptr);
  ASSERT_EQ(mvcc::CollectGarbage(*from_.backend, /*everything=*/false), Status());
  EXPECT_NE(from_.Export()->segments, nullptr);
}

TEST_F(SegmentStreamTest, AStreamThatIsDamagedOrCutAnywhereIsRejected) {
  const auto rejected = [this](const std::string& bytes) {
    SmallStore to(2);
    return !to.Import(bytes, index()).ok() && to.backend->applied().index == Index(0);
  };
  EXPECT_TRUE(rejected(stream_ + "x"));
  for (size_t at = 0; at < stream_.size(); ++at) {
    EXPECT_TRUE(rejected(stream_.substr(0, at))) << at;
    std::string damaged = stream_;
    damaged[at] = static_cast<char>(damaged[at] ^ (1 << at % 8));
    EXPECT_TRUE(rejected(damaged)) << at;
  }
}

// The sender either sends a store whose values are all intact, or notices the damage. Its next
// snapshot then has no segments, so that the transfer cannot fail in the same way for ever.
TEST_F(SegmentStreamTest, DamageToAnyByteOfTheSendersSegmentsDoesNotSpread) {
  const std::string content = ContentOf(from_).value();
  int sent = 0, sent_as_database = 0, not_sent = 0;
  for (const std::string& path : SegmentsOf(from_)) {
    for (size_t at = 0; at < from_.disk.Content(path).size(); ++at) {
      SCOPED_TRACE(path + " at " + std::to_string(at));
      SmallStore from(1), to(2);
      from.Fill();
      ASSERT_EQ(from.backend->Flush(), Status());
      from.disk.FlipBit(path, at, 0);
      if (const StatusOr<std::string> stream = ReadToEnd(*from.Export()->segments); stream.ok()) {
        ASSERT_EQ(to.Import(*stream, index()), Status());
        ASSERT_EQ(ContentOf(to).value_or("unreadable"), content);
        ++sent;
        continue;
      }
      const SnapshotStreams again = from.Export().value();
      ASSERT_EQ(again.segments, nullptr);
      ASSERT_NE(from.Export()->segments, nullptr) << "the database may not fit on the receiver";
      ++(ReadToEnd(*again.database).ok() ? sent_as_database : not_sent);
    }
  }
  EXPECT_GT(sent, 0) << "a block table is sent from memory";
  EXPECT_GT(sent_as_database, 0) << "damaged garbage must not keep a member from joining";
  EXPECT_GT(not_sent, 0);
}

TEST_F(SegmentStreamTest, TheReceiverDoesNotRelyOnTheSendersCheck) {
  const std::string content = ContentOf(from_).value();
  const std::vector<Frame> intact = DecodeFrames(stream_);
  int rejected = 0;
  for (size_t i = 0; intact[i].kind == FrameKind::kSegment; ++i) {
    for (size_t at = 0; at < intact[i].value.size(); ++at) {
      std::vector<Frame> frames = intact;
      frames[i].value[at] ^= 1;
      SmallStore to(2);
      if (to.Import(EncodeFrames(frames), index()).ok()) {
        ASSERT_EQ(ContentOf(to).value_or("unreadable"), content) << frames[i].key << " at " << at;
      } else {
        ++rejected;
      }
    }
  }
  EXPECT_GT(rejected, 0);
}

// Members share a store ID after a copy, so only the entries can tell their segments apart.
TEST_F(SegmentStreamTest, ASegmentFromACopyWithOtherWritesFailsTheCheckAtStartup) {
  SmallStore to(2);
  ASSERT_EQ(to.Import(stream_, index()), Status());
  for (const auto& [store, filler] : {std::pair(&from_, 'x'), std::pair(&to, 'y')}) {
    store->Put("k", std::string(200, filler));
    ASSERT_EQ(store->backend->Flush(), Status());
  }
  const std::string active = SegmentsOf(to).back();
  to.disk.SetContent(active, from_.disk.Content(active));
  ASSERT_EQ(to.OpenBackend(), Status());
  EXPECT_THAT(Message(to.OpenStore()), HasSubstr("from a copy of the data directory"));
}

// A memory error can change an entry before RocksDB computes its checksum.
TEST_F(SegmentStreamTest, TheCheckOfEveryRecordFindsAnEntryThatContradictsItsRecord) {
  const mvcc::Store::Options thorough{.value_check = backend::ValueCheck::kEveryRecord};
  EXPECT_EQ(mvcc::Store::Open(*from_.backend, thorough).status(), Status());
  std::vector<Frame> frames = DecodeFrames(stream_);
  std::string& entry = First(frames, FrameKind::kRevision)->value;
  entry[entry.size() - 2] ^= 1;  // The lease.
  SmallStore to(2);
  ASSERT_EQ(to.Import(EncodeFrames(frames), index()), Status());
  EXPECT_THAT(Message(mvcc::Store::Open(*to.backend, thorough).status()),
              HasSubstr("contradicts its entry"));
}

TEST_F(SegmentStreamTest, MalformedFramesAreRejected) {
  using Frames = std::vector<Frame>;
  EXPECT_EQ(ErrorAfter([](Frames&) {}), "");
  EXPECT_THAT(ErrorAfter([](Frames& f) { f[0].key = "../" + f[0].key; }),
              HasSubstr("the name of a segment is invalid"));
  EXPECT_THAT(ErrorAfter([](Frames& f) { std::swap(f[0], f[1]); }), HasSubstr("out of order"));
  EXPECT_THAT(ErrorAfter([](Frames& f) { f.erase(f.begin() + 1); }), HasSubstr("lost the records"));
  EXPECT_THAT(ErrorAfter([](Frames& f) {
                const std::string name = "0000000000000001" + f[0].key.substr(16);
                f.insert(f.begin() + 1, {FrameKind::kSegment, name, "junk"});
              }),
              HasSubstr("copied segments overlap"));
  EXPECT_THAT(ErrorAfter([](Frames& f) { f.push_back(f[0]); }), HasSubstr("unknown or out of"));
  EXPECT_THAT(ErrorAfter([](Frames& f) { f.erase(First(f, FrameKind::kIdentity)); }),
              HasSubstr("the identity of the value log is missing"));
  EXPECT_THAT(ErrorAfter([](Frames& f) {
                const auto first = First(f, FrameKind::kRevision);
                std::swap(first[0].value, first[1].value);
              }),
              HasSubstr("has an invalid address"));
  EXPECT_THAT(ErrorAfter([](Frames& f) { First(f, FrameKind::kRevision)->value = "x"; }),
              HasSubstr("does not decode"));
  EXPECT_THAT(ErrorAfter([](Frames& f) { f.back().key = std::string("key\0k", 5); }),
              HasSubstr("the key of a bucket entry is malformed"));
  EXPECT_EQ(Message(SmallStore(2).Import(*Unhex("010100000000000002"), index())),
            "snapshot: an entry has 33554433 bytes, and the limit is 33554432; raise "
            "--max-request-bytes");
}

}  // namespace
}  // namespace mainstay::snapshot
