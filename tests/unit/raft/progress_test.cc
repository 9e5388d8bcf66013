// Tests how the leader tracks a follower's progress in the probe, replicate and snapshot states.
// tests/property/raft/progress_test.cc adds randomized tests.
#include "raft/progress.h"

#include <gtest/gtest.h>

namespace mainstay::raft {
namespace {

Progress Replicating(uint64_t match, size_t count_max = 3) {
  Progress progress(Index(match + 1), count_max, 100);
  progress.MaybeUpdate(Index(match));
  progress.BecomeReplicate();
  return progress;
}

TEST(ProgressTest, ProbingSendsOneAppendAtATime) {
  Progress progress(Index(5), 3, 100);
  EXPECT_FALSE(progress.paused());
  progress.Sent(2, 10, Index(0));
  EXPECT_TRUE(progress.paused());
  EXPECT_EQ(progress.next(), Index(5));
  progress.Resume();
  EXPECT_FALSE(progress.paused());
}

TEST(ProgressTest, ReplicatingRunsAheadUntilTheWindowIsFull) {
  Progress progress = Replicating(4, 2);
  progress.Sent(2, 10, Index(0));
  EXPECT_EQ(progress.next(), Index(7));
  EXPECT_FALSE(progress.paused());
  progress.Sent(1, 10, Index(0));
  EXPECT_TRUE(progress.paused());
  EXPECT_TRUE(progress.MaybeUpdate(Index(6)));
  EXPECT_FALSE(progress.paused());
  EXPECT_EQ(progress.window().count(), 1u);
}

TEST(ProgressTest, WindowIsBoundedInBytesToo) {
  Progress progress = Replicating(4, 100);
  progress.Sent(1, 99, Index(0));
  EXPECT_FALSE(progress.paused());
  progress.Sent(1, 500, Index(0));
  EXPECT_TRUE(progress.paused());
}

TEST(ProgressTest, EmptyAppendDoesNotCountTowardTheWindow) {
  Progress progress = Replicating(4);
  progress.Sent(0, 0, Index(0));
  EXPECT_EQ(progress.window().count(), 0u);
  EXPECT_EQ(progress.next(), Index(5));
}

TEST(ProgressTest, StaleAcknowledgmentsAreIgnored) {
  Progress progress = Replicating(4);
  EXPECT_FALSE(progress.MaybeUpdate(Index(4)));
  EXPECT_FALSE(progress.MaybeUpdate(Index(2)));
  EXPECT_EQ(progress.match(), Index(4));
}

TEST(ProgressTest, StaleRejectionsAreIgnored) {
  Progress replicating = Replicating(4);
  EXPECT_FALSE(replicating.MaybeDecrease(Index(4), Index(0)));
  Progress probing(Index(10), 3, 0);
  EXPECT_FALSE(probing.MaybeDecrease(Index(5), Index(4)));
  EXPECT_TRUE(probing.MaybeDecrease(Index(9), Index(3)));
  EXPECT_EQ(probing.next(), Index(4));
}

TEST(ProgressTest, RejectionNeverMovesNextBelowMatch) {
  Progress probing(Index(10), 3, 0);
  probing.MaybeUpdate(Index(6));
  EXPECT_TRUE(probing.MaybeDecrease(Index(9), Index(0)));
  EXPECT_EQ(probing.next(), Index(7));
}

TEST(ProgressTest, NothingIsSentWhileASnapshotIsInFlight) {
  Progress progress(Index(1), 3, 0);
  progress.BecomeSnapshot(Index(10));
  EXPECT_TRUE(progress.paused());
  progress.Resume();
  EXPECT_TRUE(progress.paused());
  progress.CheckInvariants();
  progress.BecomeProbe();
  EXPECT_EQ(progress.next(), Index(11));
}

TEST(ProgressTest, ALostSnapshotIsForgotten) {
  Progress progress(Index(4), 3, 0);
  progress.MaybeUpdate(Index(3));
  progress.BecomeSnapshot(Index(10));
  progress.SnapshotFailed();
  EXPECT_EQ(progress.state(), ProgressState::kProbe);
  EXPECT_EQ(progress.next(), Index(4));
}

TEST(ProgressTest, TracksTheCommitIndexSentToTheFollower) {
  Progress progress = Replicating(4);
  progress.Sent(2, 0, Index(100));
  // The leader's commit index is 100, but it has sent only the entries up to 6. The follower can
  // therefore commit at most entry 6.
  EXPECT_EQ(progress.commit_sent(), Index(6));
  progress.BecomeProbe();
  // In the probe state, the leader assumes that the follower received neither the append nor the
  // commit index in it.
  EXPECT_EQ(progress.commit_sent(), Index(4));
}

TEST(InflightWindowDeathTest, AddingToAFullWindowAborts) {
  InflightWindow window(1, 0);
  window.Add(Index(1), 1);
  EXPECT_DEATH(window.Add(Index(2), 1), "full");
}

TEST(InflightWindowTest, ReportsTheBytesThatStillFit) {
  InflightWindow window(3, 100);
  window.Add(Index(1), 30);
  EXPECT_EQ(window.bytes_free(), 70u);
  window.Add(Index(2), 80);
  EXPECT_EQ(window.bytes_free(), 0u);
  window.FreeUpTo(Index(1));
  EXPECT_EQ(window.bytes_free(), 20u);
  window.Clear();
  EXPECT_EQ(window.bytes_free(), 100u);
  window.set_bytes_max(0);
  EXPECT_EQ(window.bytes_free(), SIZE_MAX);
}

TEST(ProgressTest, ReplicationStartsAfterTheMatchAndForgetsTheProbe) {
  Progress progress(Index(10), 3, 0);
  progress.Sent(2, 10, Index(0));
  progress.MaybeUpdate(Index(3));
  progress.BecomeReplicate();
  EXPECT_EQ(progress.next(), Index(4));
  EXPECT_EQ(progress.previous(), Index(3));
}

TEST(ProgressTest, TheNextEntryFollowsBothTheSnapshotAndTheMatch) {
  for (const auto& [snapshot, next] : {std::pair(10u, 11u), std::pair(2u, 5u)}) {
    Progress progress = Replicating(4);
    progress.BecomeSnapshot(Index(snapshot));
    EXPECT_EQ(progress.next(), Index(next));
  }
}

TEST(ProgressTest, AfterARejectionTheEntriesAndTheCommitIndexAreSentAgain) {
  for (const bool probing : {false, true}) {
    Progress progress = Replicating(4);
    if (probing) {
      progress.BecomeProbe();
    }
    progress.Sent(2, 10, Index(6));
    ASSERT_TRUE(progress.MaybeDecrease(Index(6), Index(4)));
    EXPECT_EQ(progress.next(), Index(5));
    EXPECT_EQ(progress.commit_sent(), Index(4));
  }
}

}  // namespace
}  // namespace mainstay::raft
