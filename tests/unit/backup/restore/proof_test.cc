// Tests what the content of two stores proves about their histories.
#include "backup/restore/proof.h"

#include <memory>
#include <random>
#include <string>

#include "fmt/format.h"
#include "gtest/gtest.h"

#include "backup/restore/replay.h"
#include "member/request/entry_codec.h"
#include "member/request/request_kinds.h"
#include "tests/unit/backup/archive_fixture.h"

namespace mainstay::backup {
namespace {

constexpr char kUid[] = R"({"uid":"3f2b8c1e-9d4a-4e7b-a1c5-6e0f2d9b7a43"})";

// A store, and the sampler of the member that writes its backups.
class SampledStore {
 public:
  SampledStore& Put(const std::string& key, const std::string& value) {
    return Apply(member::RequestKind::kPut, Field(1, key) + Field(2, value));
  }
  // Puts the keys PREFIX0, PREFIX1 and so on.
  SampledStore& PutMany(const std::string& prefix, int count) {
    for (int i = 0; i < count; ++i) {
      Put(prefix + std::to_string(i), "v");
    }
    return *this;
  }
  SampledStore& Delete(const std::string& key) {
    return Apply(member::RequestKind::kDeleteRange, Field(1, key));
  }
  SampledStore& Compact() {
    std::string request;
    AppendVarintField(&request, 1, static_cast<uint64_t>(replay_->revision()));
    return Apply(member::RequestKind::kCompaction, request);
  }
  Sample Take() { return sampler_.Take(View()).value(); }
  mvcc::ReadView View() { return replay_->View().value(); }
  // Compares as a new lineage does, which has only the sample in the lease of `earlier`.
  Comparison After(SampledStore& earlier) {
    return Compare(DecodeSample(EncodeSample(earlier.Take())).value(), StoreReaderOf(View()))
        .value();
  }

 private:
  SampledStore& Apply(member::RequestKind kind, const std::string& request) {
    const Index index = replay_->applied().Next();
    const Buffer data =
        member::EncodeEntry({.id = index.value()}, static_cast<uint32_t>(kind), request);
    EXPECT_EQ(replay_->Apply({.term = Term(1), .index = index, .data = data}), Status());
    return *this;
  }

  std::unique_ptr<Replay> replay_ =
      Replay::Open(SystemEnvironment(), backend::NewMemoryBackend()).value();
  Sampler sampler_;
};

class BackupProofTest : public ::testing::Test {
 protected:
  SampledStore earlier_, later_;
};

TEST_F(BackupProofTest, EmptyStoresAndOnePlainKeyProveNothing) {
  EXPECT_FALSE(later_.After(earlier_).Proves(/*is_restored=*/true));
  earlier_.Put("/initialized", "true");
  EXPECT_FALSE(later_.Put("/initialized", "true").After(earlier_).Proves(/*is_restored=*/true));
}

TEST_F(BackupProofTest, PlainKeysProveOnlyAContinuationThatLosesNothing) {
  earlier_.PutMany("k", 20).Delete("k3");
  later_.PutMany("k", 20).Delete("k3").Put("next", "v");
  EXPECT_TRUE(later_.After(earlier_).Proves(/*is_restored=*/false));
  EXPECT_EQ(later_.After(earlier_).shared, 22);

  // One script has filled two clusters, unless the second is known to come from a snapshot.
  const Comparison forked = later_.After(earlier_.Put("password", "secret"));
  EXPECT_TRUE(forked.differs);
  EXPECT_FALSE(forked.Proves(/*is_restored=*/false));
  EXPECT_TRUE(forked.Proves(/*is_restored=*/true));
}

TEST_F(BackupProofTest, AScriptWithAFixedUuidDoesNotExcuseTheLossOfWhatFollowedIt) {
  earlier_.Put("/manifest", kUid).PutMany("init", 6).PutMany("data", 3);
  later_.Put("/manifest", kUid).PutMany("init", 6);
  EXPECT_FALSE(later_.After(earlier_).Proves(/*is_restored=*/false));
  later_.PutMany("other", 20).Compact();
  EXPECT_FALSE(later_.After(earlier_).Proves(/*is_restored=*/false));
}

TEST_F(BackupProofTest, AVeryEarlySnapshotIsRelatedButLosesMostKeys) {
  earlier_.Put("/manifest", kUid).PutMany("init", 4).PutMany("data", 5);
  later_.Put("/manifest", kUid).PutMany("init", 4);
  EXPECT_FALSE(later_.After(earlier_).loses_most_keys);
  const Comparison found = later_.After(earlier_.Put("one more", "v"));
  EXPECT_TRUE(found.Proves(/*is_restored=*/true));
  EXPECT_TRUE(found.loses_most_keys);
}

TEST_F(BackupProofTest, ARestoreSharesTheRevisionsUpToItsSnapshot) {
  earlier_.Put("k", kUid).Put("k", "abandoned").Put("heartbeat", "same");
  later_.Put("k", kUid).Put("k", "current").Put("heartbeat", "same").Put("k", "later");
  const Comparison found = later_.After(earlier_);
  EXPECT_TRUE(found.differs && found.Proves(/*is_restored=*/true));
  EXPECT_EQ(found.shared, 2) << "the equal heartbeat follows a difference";
}

TEST_F(BackupProofTest, ADeletionAfterARestoreDoesNotHideWhatIsShared) {
  earlier_.Put("object", kUid).Put("k", "v").Put("abandoned", "v");
  later_.Put("object", kUid).Put("k", "v").Delete("k");
  const Comparison found = later_.After(earlier_);
  EXPECT_TRUE(found.differs && found.Proves(/*is_restored=*/true));
  EXPECT_EQ(found.shared, 3);
}

TEST(BackupUniquenessTest, ATimeStampProvesAHistoryButItsPlaceholderDoesNot) {
  const auto proves = [](const std::string& value) {
    SampledStore earlier, later;
    return later.Put("k", value).After(earlier.Put("k", value)).Proves(/*is_restored=*/false);
  };
  EXPECT_TRUE(proves("2021-01-10T12:20:01"));
  EXPECT_FALSE(proves("0001-01-01T00:00:00"));
}

TEST_F(BackupProofTest, WhatIsCompactedAwayIsNeitherSharedNorDifferent) {
  for (SampledStore* store : {&earlier_, &later_}) {
    store->Put("object", kUid).Put("lease", "1").Put("lease", "2");
  }
  const Comparison found = later_.Put("lease", "3").Compact().After(earlier_);
  EXPECT_TRUE(found.Proves(/*is_restored=*/false));
  EXPECT_FALSE(found.differs || found.is_whole);
  EXPECT_EQ(found.shared, 2);
}

TEST_F(BackupProofTest, AStrangersEarlyKeyShowsEvenAfterItsCompaction) {
  earlier_.Put("/init", "done").Put("mine", "1");
  later_.Put("/init", "done").Put("beat", "1").Put("beat", "2").Put("beat", "3").Compact();
  EXPECT_FALSE(later_.After(earlier_).differs);
  EXPECT_TRUE(Compare(earlier_.Take(), StoreReaderOf(earlier_.View()), later_.Take(),
                      StoreReaderOf(later_.View()))
                  ->differs);
}

TEST_F(BackupProofTest, ABusyClusterIsProvedUpToARecentWriteThatHasLasted) {
  std::mt19937 random(1);
  const auto run = [&random](int writes, const std::vector<SampledStore*>& stores) {
    for (int i = 1; i <= writes; ++i) {
      const std::string key = i % 50 == 0 ? fmt::format("/objects/{}", random())
                                          : fmt::format("/leases/{}", random() % 20);
      for (SampledStore* store : stores) {
        store->Put(key, kUid + std::to_string(i));
        if (i % 100 == 0) {
          store->Compact().Take();
        }
      }
    }
  };
  run(410, {&earlier_, &later_});
  run(100, {&later_});
  const Comparison found = later_.After(earlier_);
  EXPECT_TRUE(found.Proves(/*is_restored=*/false));
  EXPECT_FALSE(found.differs);
  EXPECT_EQ(found.shared, 401);
}

TEST_F(BackupProofTest, ASampleFitsIntoTheLeaseAndItsDamageIsAnError) {
  const std::string bytes = EncodeSample(earlier_.PutMany(std::string(200, 'k'), 100).Take());
  EXPECT_LT(bytes.size(), 3000u);
  EXPECT_EQ(DecodeSample(bytes).value(), earlier_.Take());
  EXPECT_TRUE(absl::IsDataLoss(DecodeSample(bytes.substr(0, bytes.size() - 1)).status()));
}

}  // namespace
}  // namespace mainstay::backup
