// Tests the primary lessor, which runs on the leader: lease expiry, renewals and TTL checkpoints.
// The tests use a fake clock.
#include <gmock/gmock.h>

#include <algorithm>
#include <map>

#include "base/env/random.h"
#include "store/lease/lessor.h"
#include "store/lease/revocation_window.h"
#include "tests/unit/store/lease/lessor_fixture.h"

namespace mainstay::lease {
namespace {

using Outcome = RenewResult::Outcome;
using testing::ElementsAre;

class PrimaryTest : public LessorFixture {
 protected:
  void Lead() { lessor_->Promote(Term(5), Time::zero(), now_); }
};

TEST_F(PrimaryTest, ARevokedLeaseLeavesNoTimerBehind) {
  Restart({.checkpoints = true});
  Lead();
  MustGrant(1, kTtlMaxSeconds);
  MustRevoke(1);
  lessor_->CheckInvariants();  // It counts the timers.
}

TEST_F(PrimaryTest, APausePostponesOnlyLeasesThatWereAlive) {
  Restart({.discount_pauses = true});
  Lead();
  MustGrant(1, 2);
  MustGrant(2, 10);
  for (int left = 9; left >= 7; --left) {
    now_ += seconds(1);
    EXPECT_EQ(Remaining(2), left);
  }
  now_ += seconds(100);
  EXPECT_THAT(Expired(), ElementsAre(LeaseId(1)));
  EXPECT_EQ(Remaining(2), 6);
}

TEST_F(PrimaryTest, InheritsDeadlinesOnlyFromThePreviousTermAndForUntouchedLeases) {
  MustGrant(1, 60);
  MustGrant(2, 60);
  Lead();
  MustGrant(3, 60);
  ASSERT_EQ(lessor_->Renew(LeaseId(2), now_).outcome, Outcome::kRenewed);
  const std::vector<TimeLeft> former{
      {LeaseId(1), seconds(5)}, {LeaseId(2), seconds(5)}, {LeaseId(3), seconds(5)}};
  lessor_->InheritDeadlines(Term(3), former, now_);
  EXPECT_EQ(Remaining(1), 60);
  lessor_->InheritDeadlines(Term(4), former, now_);
  now_ += seconds(6);
  EXPECT_THAT(Expired(), ElementsAre(LeaseId(1)));
}

TEST_F(PrimaryTest, PassesOnNoDeadlineOfAReusedIdOrAnotherTerm) {
  Lead();
  MustGrant(1, 60);
  MustGrant(2, 60);
  EXPECT_TRUE(lessor_->FormerDeadlines(Term(5), now_).empty());
  lessor_->Demote();
  MustRevoke(2);
  MustGrant(2, 600);
  EXPECT_TRUE(lessor_->FormerDeadlines(Term(4), now_).empty());
  EXPECT_THAT(lessor_->FormerDeadlines(Term(5), now_),
              ElementsAre(testing::FieldsAre(LeaseId(1), seconds(60))));
}

TEST_F(PrimaryTest, FollowersExpireNothingAndRejectRenewals) {
  MustGrant(1, 10);
  now_ += seconds(100'000);
  EXPECT_THAT(Expired(), ElementsAre());
  EXPECT_EQ(lessor_->Renew(LeaseId(1), now_).outcome, Outcome::kNotPrimary);
  EXPECT_EQ(lessor_->primary_term(), std::nullopt);
}

TEST_F(PrimaryTest, ExpiresAfterItsTtlAndNotBefore) {
  Lead();
  MustGrant(1, 10);
  now_ += milliseconds(9999);
  EXPECT_THAT(Expired(), ElementsAre());
  EXPECT_EQ(Remaining(1), 0) << "whole seconds, truncated";
  now_ += milliseconds(101);
  EXPECT_THAT(Expired(), ElementsAre(LeaseId(1)));
  EXPECT_THAT(Expired(), ElementsAre()) << "its revocation is in progress";
  now_ += milliseconds(6999);
  EXPECT_THAT(Expired(), ElementsAre()) << "less than a slot before the retry";
  now_ += milliseconds(100);
  EXPECT_THAT(Expired(), ElementsAre(LeaseId(1))) << "retried";
  MustRevoke(1);
  now_ += seconds(70);
  EXPECT_THAT(Expired(), ElementsAre());
}

// The remaining TTL follows the monotonic time alone, so a jump of the wall clock cannot affect it.
TEST_F(PrimaryTest, OnlyMonotonicTimeCounts) {
  Lead();
  MustGrant(1, 60);
  for (int s = 0; s <= 60; ++s) {
    const int64_t left = Remaining(1);
    EXPECT_EQ(left, 60 - s);
    EXPECT_THAT(Expired(), testing::SizeIs(s == 60 ? 1 : 0));
    now_ += seconds(1);
  }
  EXPECT_EQ(Remaining(1), 0) << "never negative";
}

TEST_F(PrimaryTest, RenewReturnsTheGrantedTtlAndMovesTheDeadline) {
  Lead();
  MustGrant(1, 10);
  for (int i = 0; i < 100; ++i) {
    now_ += seconds(9);
    const RenewResult result = lessor_->Renew(LeaseId(1), now_);
    EXPECT_EQ(result.outcome, Outcome::kRenewed);
    EXPECT_EQ(result.granted_ttl_seconds, 10);
    EXPECT_THAT(Expired(), ElementsAre());
  }
  now_ += milliseconds(10'000);
  EXPECT_THAT(Expired(), ElementsAre(LeaseId(1)));
  EXPECT_EQ(lessor_->Renew(LeaseId(2), now_).outcome, Outcome::kNotFound);
}

TEST_F(PrimaryTest, RenewOfAnExpiredLeaseWaitsForItsRevocation) {
  Lead();
  MustGrant(1, 10);
  now_ += seconds(10);
  EXPECT_EQ(lessor_->Renew(LeaseId(1), now_).outcome, Outcome::kExpiredWaiting);
  int called = 0;
  ASSERT_TRUE(lessor_->WaitSettled(LeaseId(1), [&] {
    ++called;
    EXPECT_FALSE(lessor_->Exists(LeaseId(1))) << "no lock is held meanwhile";
  }));
  EXPECT_EQ(called, 0);
  MustRevoke(1);
  EXPECT_EQ(called, 1);
  EXPECT_EQ(lessor_->Renew(LeaseId(1), now_).outcome, Outcome::kNotFound);
  ASSERT_TRUE(lessor_->WaitSettled(LeaseId(1), [&] { called += 10; })) << "settled already";
  EXPECT_EQ(called, 11);
}

TEST_F(PrimaryTest, DemotionWakesWaiters) {
  Lead();
  MustGrant(1, 10);
  int called = 0;
  ASSERT_TRUE(lessor_->WaitSettled(LeaseId(1), [&] { ++called; }));
  lessor_->Demote();
  EXPECT_EQ(called, 1);
  EXPECT_EQ(lessor_->Renew(LeaseId(1), now_).outcome, Outcome::kNotPrimary);
  now_ += seconds(1000);
  EXPECT_THAT(Expired(), ElementsAre());
}

TEST_F(PrimaryTest, WaitersAreBounded) {
  Restart({.renew_waiters_max = 2});
  Lead();
  MustGrant(1, 10);
  EXPECT_TRUE(lessor_->WaitSettled(LeaseId(1), [] {}));
  EXPECT_TRUE(lessor_->WaitSettled(LeaseId(1), [] {}));
  EXPECT_FALSE(lessor_->WaitSettled(LeaseId(1), [] { FAIL(); }));
}

TEST_F(PrimaryTest, PromotionGivesTheFullTtlPlusTheExtension) {
  MustGrant(1, 10);
  now_ += seconds(500);
  lessor_->Promote(Term(6), seconds(1), now_);
  EXPECT_EQ(lessor_->primary_term(), Term(6));
  now_ += milliseconds(10'999);
  EXPECT_THAT(Expired(), ElementsAre());
  now_ += milliseconds(101);
  EXPECT_THAT(Expired(), ElementsAre(LeaseId(1)));
}

TEST_F(PrimaryTest, PromotionTakesTheCheckpointedRemainder) {
  MustGrant(1, 1000);
  ApplyCheckpoint(1, 30);
  Restart();
  lessor_->Promote(Term(1), seconds(1), now_);
  now_ += milliseconds(31'000);
  EXPECT_THAT(Expired(), ElementsAre(LeaseId(1)));
}

TEST_F(PrimaryTest, ReusedIdDoesNotInheritTheOldDeadline) {
  Lead();
  MustGrant(1, 10);
  MustRevoke(1);
  MustGrant(1, 100);
  now_ += seconds(50);
  EXPECT_THAT(Expired(), ElementsAre());
  now_ += seconds(51);
  EXPECT_THAT(Expired(), ElementsAre(LeaseId(1)));
}

TEST_F(PrimaryTest, AShortLeaseOvertakesLongOnesButNotForever) {
  Lead();
  for (int id = 1; id <= 3; ++id) {
    MustGrant(id, 3600);
  }
  now_ += seconds(3700);
  MustGrant(4, 10);
  now_ += seconds(3600);
  MustGrant(5, 10);
  now_ += seconds(10);
  lessor_->QueueExpired(now_);
  EXPECT_EQ(lessor_->expired_count(), 5U);
  MustRevoke(2);
  lessor_->CheckInvariants();
  EXPECT_THAT(Expired(), ElementsAre(LeaseId(4), LeaseId(1), LeaseId(3), LeaseId(5)));
}

TEST_F(PrimaryTest, ARenewalWithAnOutdatedTimeDoesNotReviveAnExpiredLease) {
  Lead();
  MustGrant(1, 10);
  lessor_->QueueExpired(now_ + seconds(10));
  EXPECT_EQ(lessor_->Renew(LeaseId(1), now_ + seconds(9)).outcome, Outcome::kExpiredWaiting);
}

TEST(RevocationWindowTest, GrowsOnlyWhileTheApplierHasLittleToDo) {
  RevocationWindow window;
  // Returns how many leases of 1,000 keys fit into a batch. Applying one takes 4 ms.
  const auto batch = [&](Time commit) {
    EXPECT_TRUE(window.Begin(Time(0)));
    int leases = 0;
    for (; window.has_room(); ++leases) {
      window.Add(1000);
    }
    for (int i = 1; i <= leases; ++i) {
      EXPECT_FALSE(window.Begin(Time(0)));
      window.OnDone(milliseconds(4), commit + i * milliseconds(4));
    }
    return leases;
  };
  for (const int leases : {1, 2, 4, 8, 16, 16}) {
    EXPECT_EQ(batch(seconds(1)), leases);
  }
  for (const int leases : {16, 8, 4, 2, 1, 1}) {
    EXPECT_EQ(batch(milliseconds(1)), leases);
  }
}

TEST_F(PrimaryTest, ANewLeaderSpreadsTheRestartedDeadlines) {
  for (int i = 1; i <= 3000; ++i) {
    MustGrant(i, 10);
  }
  lessor_->Promote(Term(2), seconds(1), now_);
  std::map<int64_t, size_t> per_second;
  for (int half = 0; half < 60; ++half) {
    now_ += milliseconds(500);
    for (const LeaseId id : Expired()) {
      ++per_second[half / 2];
      MustRevoke(id.value());
    }
  }
  size_t all = 0;
  for (const auto& [second, count] : per_second) {
    EXPECT_LE(count, 760U) << "second " << second;
    all += count;
  }
  EXPECT_EQ(all, 3000U);
}

TEST_F(PrimaryTest, LeasesAreListedByRemainingTime) {
  Lead();
  MustGrant(1, 30);
  MustGrant(2, 10);
  MustGrant(3, 20);
  EXPECT_THAT(lessor_->Leases(), ElementsAre(LeaseId(2), LeaseId(3), LeaseId(1)));
  now_ += seconds(5);
  lessor_->Renew(LeaseId(2), now_);
  lessor_->Renew(LeaseId(1), now_);
  EXPECT_THAT(lessor_->Leases(), ElementsAre(LeaseId(2), LeaseId(3), LeaseId(1)));
  lessor_->Demote();
  EXPECT_THAT(lessor_->Leases(), ElementsAre(LeaseId(1), LeaseId(2), LeaseId(3)));
}

TEST_F(PrimaryTest, OnlyLongLeasesThatNobodyRenewsGetHints) {
  Lead();
  MustGrant(1, 3600);
  MustGrant(2, 3600);
  MustGrant(3, 120);
  EXPECT_EQ(lessor_->Renew(LeaseId(2), now_).outcome, Outcome::kRenewed);
  for (const int left : {3540, 3480}) {
    EXPECT_THAT(lessor_->DueCheckpoints(now_, 1000), ElementsAre());
    now_ += seconds(60);
    EXPECT_THAT(lessor_->DueCheckpoints(now_, 1000),
                ElementsAre(testing::FieldsAre(LeaseId(1), left)));
  }
  EXPECT_EQ(lessor_->Renew(LeaseId(1), now_).outcome, Outcome::kClearCheckpoint);
  EXPECT_EQ(lessor_->Renew(LeaseId(2), now_).outcome, Outcome::kRenewed);
}

TEST_F(PrimaryTest, AHintDoesNotOutliveARenewalAGrantOrItsTerm) {
  for (int id = 1; id <= 5; ++id) {
    MustGrant(id, 3600);
  }
  const auto hint = [this, index = Index(index_)](int id) {
    lessor_->ApplyHint({LeaseId(id), 5}, index);
  };
  hint(1);
  lessor_->DropHints();
  hint(2);
  ApplyCheckpoint(2, 0);
  ApplyCheckpoint(3, 0);
  hint(3);
  MustRevoke(4);
  MustGrant(4, 3600);
  hint(4);
  hint(5);
  Lead();
  now_ += seconds(3599);
  EXPECT_THAT(Expired(), ElementsAre(LeaseId(5)));
}

TEST_F(PrimaryTest, AHintFromBeforeTheLoadedStateIsIgnored) {
  MustGrant(1, 3600);
  Restart({.loaded_index = Index(9)});
  lessor_->ApplyHint({LeaseId(1), 5}, Index(8));
  Lead();
  EXPECT_EQ(Remaining(1), 3600);
}

TEST_F(PrimaryTest, CheckpointsEveryIntervalForLongLeases) {
  Restart({.checkpoints = true});
  Lead();
  MustGrant(1, 1000);
  MustGrant(2, 200);
  EXPECT_TRUE(lessor_->DueCheckpoints(now_, 1000).empty());
  now_ += seconds(300);
  const auto due = lessor_->DueCheckpoints(now_, 1000);
  ASSERT_EQ(due.size(), 1U);
  EXPECT_EQ(due[0].id, LeaseId(1));
  EXPECT_EQ(due[0].remaining_ttl_seconds, 700);
  EXPECT_TRUE(lessor_->DueCheckpoints(now_, 1000).empty());
  ApplyCheckpoint(1, 700);
  now_ += seconds(300);
  EXPECT_EQ(lessor_->DueCheckpoints(now_, 1000).size(), 1U);
  // Renew the lease as the server does. First apply a checkpoint with TTL 0, which erases the
  // remaining TTL that the last checkpoint stored. Then call Renew(). The next checkpoint must be
  // due a full interval (300 s) after the renewal.
  ApplyCheckpoint(1, 0);
  lessor_->Renew(LeaseId(1), now_);
  now_ += seconds(299);
  EXPECT_TRUE(lessor_->DueCheckpoints(now_, 1000).empty());
  now_ += milliseconds(1100);
  EXPECT_EQ(lessor_->DueCheckpoints(now_, 1000).size(), 1U);
}

// Compares the lessor with a model that keeps all deadlines in a map.
TEST_F(PrimaryTest, RandomOperationsMatchAModel) {
  const uint64_t seed = SystemRandom().Next64();
  SCOPED_TRACE(testing::Message() << "seed " << seed);
  SeededRandom random(seed);
  Lead();
  std::map<int64_t, std::pair<int64_t, Time>> model;  // Maps each lease ID to its TTL and deadline.
  for (int step = 0; step < 20'000; ++step) {
    now_ += milliseconds(random.Below(300));
    const auto id = static_cast<int64_t>(random.Below(100)) - 50;
    if (id == 0) {
      continue;
    }
    const bool known = model.contains(id);
    if (random.Below(3) == 0) {
      const auto ttl = static_cast<int64_t>(2 + random.Below(20));
      ASSERT_EQ(Grant(id, ttl).ok(), !known);
      if (!known) {
        model[id] = {ttl, now_ + seconds(ttl)};
      }
    } else if (known) {
      const bool expired = model[id].second <= now_;
      const RenewResult result = lessor_->Renew(LeaseId(id), now_);
      ASSERT_EQ(result.outcome, expired ? Outcome::kExpiredWaiting : Outcome::kRenewed);
      if (!expired) {
        model[id].second = now_ + seconds(model[id].first);
      }
    }
    for (const LeaseId due : Expired()) {
      ASSERT_TRUE(model.contains(due.value()));
      ASSERT_LE(model[due.value()].second, now_) << "never early";
      MustRevoke(due.value());
      model.erase(due.value());
    }
    lessor_->CheckInvariants();
    for (const auto& [other, state] : model) {
      ASSERT_GT(state.second, now_);
    }
  }
}

TEST_F(PrimaryTest, RenewalWaitsForACheckpointInFlight) {
  Restart({.checkpoints = true});
  Lead();
  MustGrant(1, 1000);
  now_ += seconds(300);
  ASSERT_EQ(lessor_->DueCheckpoints(now_, 1000).size(), 1U);
  RenewResult result = lessor_->Renew(LeaseId(1), now_);
  ASSERT_EQ(result.outcome, Outcome::kClearCheckpoint);
  // Before a renewal, a checkpoint with TTL 0 must erase the lease's stored remaining TTL. Here the
  // periodic checkpoint (TTL 700) is still in flight and is applied later, so it stores a TTL
  // again. Renew() must therefore ask for a second checkpoint with TTL 0.
  ApplyCheckpoint(1, 0);
  lessor_->OnCheckpointsProposed();
  result = lessor_->Renew(LeaseId(1), now_, result.checkpoint_round);
  ASSERT_EQ(result.outcome, Outcome::kClearCheckpoint);
  ApplyCheckpoint(1, 700);
  ApplyCheckpoint(1, 0);
  EXPECT_EQ(lessor_->Renew(LeaseId(1), now_, result.checkpoint_round).outcome, Outcome::kRenewed);
  EXPECT_EQ(lessor_->Renew(LeaseId(1), now_).outcome, Outcome::kRenewed);
}

}  // namespace
}  // namespace mainstay::lease
