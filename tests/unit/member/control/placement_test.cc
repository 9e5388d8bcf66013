// Tests the ratings and the placement together, as the Controller connects them.
#include "member/control/placement.h"

#include <gtest/gtest.h>

#include <initializer_list>

#include "tests/unit/member/control/rig.h"

namespace mainstay::member {
namespace {

using enum LeaderChangeCause;
using Change = void (*)(Readings&);

// These functions change the readings of a calm leader. Of its followers, 3 is nearer than 2.
Fitness& Two(Readings& r) {
  return r.peers[0].latest.report->fitness;
}
Fitness& Three(Readings& r) {
  return r.peers[1].latest.report->fitness;
}
void StallWal(Readings& r) {
  r.sync_wait = 1s;
}
void StallApplier(Readings& r) {
  r.applier_idle = 1s;
}
void SlowDisk(Readings& r) {
  r.wal_write = {.own_sync = 300ms, .commit = 5ms};
}
void SlowDisks(Readings& r) {
  r.wal_write = {.own_sync = 300ms, .commit = 200ms};
}
void FillDisk(Readings& r) {
  r.disk_exhausted = true;
  r.peers[0].latest.report->space.current_disk_limit = r.disk_unit;
}
void StaleReport(Readings& r) {
  r.peers[1].latest.recent = false;
}
void LoseEntries(Readings& r) {
  r.commit_still = r.peers[0].match_still = r.peers[1].match_still = 1s;
}
void LateCommits(Readings& r) {
  r.commit_age = 1s;
}
void Lossy(Readings& r) {
  r.peers[0].path.lossy = r.peers[1].path.lossy = true;
}
void Unsteady(Readings& r) {
  r.peers[0].path.unsteady = r.peers[1].path.unsteady = true;
}
void Far(Readings& r) {
  r.peers[0].path.round_trip = r.peers[1].path.round_trip = 100ms;
}
void Congested(Readings& r) {
  r.peers[0].path.congested = true;
}
void Starved(Readings& r) {
  r.tick_delay = 300ms;
}
void RelayToTwo(Readings& r) {
  r.peers[0].path.via = MemberId(3);
  Two(r).relayed = true;
}
void TwoUndialable(Readings& r) {
  r.peers[0].path.dialed = false;
}
void ThreeNeedsSnapshot(Readings& r) {
  r.peers[1].needs_snapshot = true;
}
void TwoNeedsSnapshot(Readings& r) {
  r.peers[0].needs_snapshot = true;
  r.commit_still = 100ms;
}
void CommitsGoOn(Readings& r) {
  r.commit_still = {};
}
void ThreeCannotDialTwo(Readings& r) {
  Three(r).dials_all = false;
}
void TwoDown(Readings& r) {
  r.peers[0].silence = kNever;
  Three(r).quorum_without_leader = false;
}
void TwoUnfit(Readings& r) {
  Two(r).unfit = true;
}
void BothSlow(Readings& r) {
  Two(r).delay = Three(r).delay = 900ms;
}
void BothFar(Readings& r) {
  Two(r).round_trip = Three(r).round_trip = 50ms;
}
void BothLossy(Readings& r) {
  Two(r).clean_quorum = Three(r).clean_quorum = false;
}
void BothWereFaulty(Readings& r) {
  Two(r).recently_faulty = Three(r).recently_faulty = true;
}
void BothEtcd(Readings& r) {
  r.peers[0].latest = r.peers[1].latest = {.runs_etcd = true};
}

struct Leader {
  Leader() { Two(r).round_trip = 20ms; }
  Placement Tick() {
    r.time += r.heartbeat;
    const LinkRating links = RateLinks(history, r);
    const HealthVerdict health = JudgeHealth(health_history, r, links.all_lossy);
    return PlaceLeader(state, r, health, links, RateFitness(history, r, health, links));
  }
  // Returns the time until the next handover, or kNever if there is none for five minutes.
  Span TimeToHandover() {
    const Span began = r.time;
    for (handover.reset(); !handover && r.time < began + 5min;) {
      handover = Tick().handover;
    }
    return handover ? r.time - began : kNever;
  }

  Readings r = CalmLeader();
  HealthHistory health_history;
  FitnessHistory history;
  PlacementState state{r.election_timeout};
  std::optional<Handover> handover;
};

TEST(PlaceLeader, HandsOverOnlyToAMemberThatIsClearlyBetter) {
  const struct {
    const char* what;
    std::vector<Change> changes;
    Span after = kNever;
    LeaderChangeCause cause = kUnknown;
    bool abdicates = false;
  } rows[] = {
      {"no trouble", {}},
      {"a stalled WAL", {StallWal}, 100ms, kDiskStalled},
      {"a stalled WAL that the quorum needs", {StallWal, TwoDown}},
      {"a stalled WAL during congestion", {StallWal, TwoUnfit, Congested}, 100ms, kDiskStalled},
      {"a stalled applier", {StallApplier}, 300ms, kApplyStalled},
      {"work that is slow everywhere", {StallApplier, BothSlow}},
      {"a slow disk", {SlowDisk}, 800ms, kSlowDisk},
      {"equally slow disks", {SlowDisks}},
      {"a full disk", {FillDisk}, 100ms, kFullDisk},
      {"a full disk, and space that was reported long ago", {FillDisk, StaleReport}},
      {"a full disk, and space where the store is missing", {FillDisk, ThreeNeedsSnapshot}},
      {"entries that do not arrive", {LoseEntries}, 500ms, kCannotCommit, true},
      {"entries that are still arriving", {LoseEntries, Congested}},
      {"entries that slow followers have not stored", {LoseEntries, BothSlow}},
      {"entries that an unfit follower refuses", {LoseEntries, TwoUnfit}},
      {"a snapshot that the relay cannot carry",
       {TwoNeedsSnapshot, RelayToTwo},
       1s,
       kCannotSendSnapshot},
      {"a snapshot for a blocked port", {TwoNeedsSnapshot, TwoUndialable}, 1s, kCannotSendSnapshot},
      {"a snapshot for a blocked port that the quorum does not need",
       {TwoNeedsSnapshot, TwoUndialable, CommitsGoOn},
       10s,
       kCannotSendSnapshot},
      {"a snapshot for a port that is blocked for everyone",
       {TwoNeedsSnapshot, TwoUndialable, CommitsGoOn, ThreeCannotDialTwo}},
      {"a blocked port and no snapshot", {TwoUndialable}},
      {"a snapshot on its way", {TwoNeedsSnapshot}},
      {"loss", {Lossy}, 10s, kLossy},
      {"loss that holds up writes", {Unsteady, LateCommits}, 100ms, kLossy, true},
      {"single late messages", {Unsteady}},
      {"loss everywhere", {Lossy, BothLossy}},
      {"delays from congestion", {Lossy, Far, LateCommits, Congested}},
      {"delays from starvation", {Unsteady, Far, LateCommits, Starved}},
      {"delays from starved followers", {Lossy, Far, LateCommits, BothSlow}},
      {"distance", {Far}, 3s, kDistant},
      {"a similar distance", {Far, BothFar}},
      {"nearer members that had faults", {Far, BothWereFaulty}},
      {"a relay", {RelayToTwo}, 10s, kRelayed},
      {"followers that report nothing", {Lossy, Far, LoseEntries, BothEtcd}},
  };
  for (const auto& row : rows) {
    SCOPED_TRACE(row.what);
    Leader leader;
    for (const Change change : row.changes) {
      change(leader.r);
    }
    EXPECT_EQ(leader.TimeToHandover(), row.after);
    if (leader.handover) {
      EXPECT_EQ(leader.handover->cause, row.cause);
      EXPECT_EQ(leader.handover->successor, MemberId(3));
      EXPECT_EQ(leader.handover->abdicates, row.abdicates);
    }
  }
}

TEST(PlaceLeader, AMemberReportsWhetherItDialsEveryVoterThatItHears) {
  Leader member;
  member.Tick();
  EXPECT_TRUE(member.state.fitness.dials_all);
  TwoUndialable(member.r);
  member.Tick();
  EXPECT_FALSE(member.state.fitness.dials_all);
  member.r.peers[0].active_since = kNever;
  member.Tick();
  EXPECT_TRUE(member.state.fitness.dials_all);
}

TEST(PlaceLeader, PausesLongerAfterEachHandover) {
  Leader leader;
  Far(leader.r);
  EXPECT_EQ(leader.TimeToHandover(), 3s);
  EXPECT_EQ(leader.TimeToHandover(), 1min);
  EXPECT_EQ(leader.TimeToHandover(), 2min);
}

TEST(PlaceLeader, DoesNotPassOnALeadershipThatHasJustBeenPlaced) {
  Leader leader;
  leader.state.OnToldToLead(kLossy, Term(1));
  Lossy(leader.r);
  EXPECT_EQ(leader.TimeToHandover(), 1min);
}

TEST(PlaceLeader, RespectsTheOperatorUntilAConditionReturns) {
  for (const Change condition : {Far, Lossy, RelayToTwo}) {
    Leader leader;
    condition(leader.r);
    leader.Tick();
    leader.state.OnToldToLead(kRequested, Term(1));
    EXPECT_EQ(leader.TimeToHandover(), kNever);
    leader.r.peers = CalmLeader().peers;
    EXPECT_EQ(leader.TimeToHandover(), kNever);
    condition(leader.r);
    EXPECT_LE(leader.TimeToHandover(), 10s);
  }
}

TEST(PlaceLeader, AStallEndsAnyLeadershipAndStopsTheClocksOfLeases) {
  Leader leader;
  leader.state.OnToldToLead(kRequested, Term(1));
  StallWal(leader.r);
  ASSERT_EQ(leader.TimeToHandover(), 100ms);
  EXPECT_EQ(leader.handover->held_up, 2s);
  leader.state.OnLeaving(kDiskStalled);
  leader.r.transferee = MemberId(3);
  for (int tick = 1; tick <= 5; ++tick) {
    EXPECT_EQ(leader.Tick().cuts_transfer_short, tick == 5);
  }
  leader.r.led_for = leader.r.sync_wait = {};
  const Placement afterward = leader.Tick();
  EXPECT_TRUE(afterward.repeats_abdication && leader.state.fitness.recently_faulty);
  EXPECT_EQ(afterward.campaign_delay, 1s);
}

TEST(PlaceLeader, ADistantFollowerCampaignsLateAndIsTheLastResort) {
  Leader member;
  EXPECT_EQ(BestSuccessor(member.r), MemberId(3));
  member.r.led_for = {};
  EXPECT_EQ(member.Tick().campaign_delay, 0s);
  Far(member.r);
  EXPECT_EQ(member.Tick().campaign_delay, 500ms);
  member.r.peers[1].active_since = kNever;
  EXPECT_EQ(BestSuccessor(member.r), MemberId(2));
}

}  // namespace
}  // namespace mainstay::member
