// Tests that the verdict claims no more than the shadow has seen, and the reads that wait for etcd.
#include "shadow/state.h"

#include <gtest/gtest.h>

#include <optional>

#include "proto/mainstay/status.pb.h"
#include "tests/support/manual_executor.h"

namespace mainstay::shadow {
namespace {

using std::chrono::seconds;

class ShadowStateTest : public ::testing::Test {
 protected:
  ShadowStateTest() { Restart({.loaded_revision = revision_}); }
  void Restart(Record record) {
    state_.emplace(clock_, std::move(record), std::vector<std::string>{"http://a"},
                   std::chrono::hours(1));
  }
  // Follows an etcd that writes one revision a second.
  void Follow(int count) {
    for (int second = 0; second < count; ++second) {
      clock_.Advance(seconds(1));
      state_->Confirm(clock_.Now(), ++revision_);
    }
  }
  void Miss(int count) {
    clock_.Advance(seconds(count));
    revision_ += count;
  }
  void Compare(int64_t revision, bool is_confirmed = true) {
    state_->RecordEqual({.compact_revision = -1, .hash_revision = revision},
                        {.is_confirmed = is_confirmed});
  }
  void Read(std::optional<Error>* outcome) {
    state_->ReadBarrier(member::Responder::Calling(
        [outcome](const member::Reply& reply) { *outcome = reply.error; }));
  }
  std::string Verdict() const { return state_->verdict().state(); }

  testing::FakeClock clock_;
  int64_t revision_ = 100;
  std::optional<State> state_;
};

TEST_F(ShadowStateTest, IsEqualOnlyWhileCurrentAndRecentlyCompared) {
  EXPECT_EQ(Verdict(), "behind");
  Follow(1);
  EXPECT_EQ(Verdict(), "unknown");
  Compare(revision_);
  EXPECT_EQ(Verdict(), "equal");
  Miss(15);
  EXPECT_EQ(Verdict(), "equal");
  Miss(1);
  EXPECT_EQ(Verdict(), "behind");
  Follow(1);
  EXPECT_EQ(Verdict(), "equal");
  state_->Disown();
  EXPECT_EQ(Verdict(), "behind");
  Follow(1);
  Restart(state_->record());
  EXPECT_EQ(Verdict(), "behind");
  Follow(3 * 3600);
  EXPECT_EQ(Verdict(), "unknown");
}

TEST_F(ShadowStateTest, CountsOnlyTheTimeThatWasFollowedAndCompared) {
  Follow(11);
  Miss(30);
  Follow(6);
  const int64_t compared = revision_;
  Follow(100);
  Compare(compared);
  EXPECT_EQ(state_->verdict().equal_seconds(), 15);
  EXPECT_EQ(state_->verdict().equal_revisions(), 47);
}

TEST_F(ShadowStateTest, CountsNoRevisionFromASnapshotOrBeforeACompaction) {
  Follow(1);
  Compare(100);
  EXPECT_EQ(state_->verdict().equal_revisions(), 0);
  state_->RecordEqual({.compact_revision = 150, .hash_revision = 160}, {});
  EXPECT_EQ(state_->verdict().equal_revisions(), 10);
}

TEST_F(ShadowStateTest, TheFirstDifferenceIsFinal) {
  Follow(1);
  state_->RecordDifference(101, "first");
  state_->RecordDifference(102, "second");
  Compare(revision_);
  Restart(state_->record());
  EXPECT_EQ(Verdict(), "different");
  EXPECT_EQ(state_->verdict().difference(), "between revisions 0 and 101: first");
}

TEST_F(ShadowStateTest, ADoubtBeginsAfterTheLastRevisionThatAMajorityHasConfirmed) {
  Compare(100);
  Compare(110, /*is_confirmed=*/false);
  EXPECT_EQ(state_->verdict().first_doubted_revision(), 0);
  state_->RecordDifference(120, "how");
  EXPECT_EQ(state_->verdict().first_doubted_revision(), 101);
}

TEST_F(ShadowStateTest, AnAlarmLastsUntilAComparisonAfterItsEnd) {
  Compare(100);
  state_->Observe("http://a", {.corrupt_alarm = "alarm:CORRUPT"});
  EXPECT_TRUE(state_->NeedsFullHash());
  Restart(state_->record());
  Follow(1);
  Compare(101);
  EXPECT_EQ(Verdict(), "unknown");
  state_->Observe("http://a", {});
  EXPECT_TRUE(state_->NeedsFullHash());
  EXPECT_EQ(state_->verdict().first_doubted_revision(), 101);
  Compare(101);
  EXPECT_EQ(Verdict(), "equal");
}

TEST_F(ShadowStateTest, ANewCopyHoldsTheBackupsUntilItIsCompared) {
  Compare(100);
  Record record = state_->record();
  record.OnNewCopy(200);
  Restart(record);
  Follow(1);
  EXPECT_EQ(Verdict(), "unknown");
  EXPECT_TRUE(state_->verdict().holds_backups());
  EXPECT_EQ(state_->verdict().next_comparison_time(), UnixSeconds(clock_));
  Compare(200);
  EXPECT_FALSE(state_->verdict().holds_backups());
}

TEST_F(ShadowStateTest, TheBackupsGoOnIfANewCopyDiffers) {
  state_->Update([](Record& record) { record.OnNewCopy(200); });
  ASSERT_TRUE(state_->verdict().holds_backups());
  state_->RecordDifference(200, "how");
  EXPECT_FALSE(state_->verdict().holds_backups());
}

TEST_F(ShadowStateTest, OnlyTheSnapshotOfAMajorityEndsADispute) {
  state_->RecordDifference(101, "how", /*is_disputed=*/true);
  Record record = state_->record();
  record.OnNewCopy(200);
  EXPECT_NE(record.difference, "");
  record.is_outvoted = true;
  record.OnNewCopy(200);
  EXPECT_EQ(record.difference, "");
}

TEST_F(ShadowStateTest, AFullHashIsDueOncePerPeriodEvenAcrossRestarts) {
  EXPECT_EQ(state_->verdict().next_comparison_time(), UnixSeconds(clock_));
  Restart({.full_hash_time = UnixSeconds(clock_)});
  EXPECT_EQ(state_->verdict().next_comparison_time(), UnixSeconds(clock_) + 3600);
  Restart({.full_hash_time = UnixSeconds(clock_) + 86'400});  // The clock was set back.
  EXPECT_EQ(state_->verdict().next_comparison_time(), UnixSeconds(clock_));
}

TEST_F(ShadowStateTest, AReadWaitsForAQuestionThatWasAskedAfterIt) {
  const MonoTime earlier = clock_.Now();
  std::optional<Error> outcome;
  Read(&outcome);
  state_->Confirm(earlier, revision_);
  EXPECT_EQ(outcome, std::nullopt);
  EXPECT_TRUE(state_->HasReadSince(earlier));
  Follow(1);
  EXPECT_EQ(outcome, Error::kOk);

  Read(&outcome);
  Miss(4);
  state_->ExpireReads();
  EXPECT_EQ(outcome, Error::kShadowBehind);
  Read(&outcome);
  state_->Close();
  EXPECT_EQ(outcome, Error::kStopped);
}

}  // namespace
}  // namespace mainstay::shadow
