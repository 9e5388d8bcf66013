// Tests components of a member in isolation: lease routing, membership changes, downgrades,
// background jobs on the store, WAL truncation and the state machine. Raft is replaced by a fake,
// so each test sees every request to Raft and chooses its result.
#include <gtest/gtest.h>

#include <deque>
#include <optional>
#include <string>

#include "base/env/random.h"
#include "member/apply/state_machine.h"
#include "member/server/downgrade.h"
#include "member/server/flush_scheduler.h"
#include "member/server/lease_router.h"
#include "member/server/membership_changes.h"
#include "member/server/store_jobs.h"
#include "proto/membershippb/membership.pb.h"
#include "tests/sim/disk.h"
#include "tests/support/file_backend.h"
#include "tests/support/request_bytes.h"
#include "tests/unit/member/context_fixture.h"

namespace mainstay::member {
namespace {

using std::chrono::seconds;

class ScriptedConsensus : public Consensus {
 public:
  void ReadBarrier(Responder r) override { open_.emplace_back("barrier", std::move(r)); }
  void ProposeOwn(RequestKind kind, Buffer, Term, Responder r) override {
    open_.emplace_back(RequestTypeName(static_cast<uint32_t>(kind)), std::move(r));
  }
  void ProposeConfChange(raft::ConfChange, Index, Responder r) override {
    open_.emplace_back("change", std::move(r));
  }
  void TransferLeadership(MemberId, std::chrono::nanoseconds, Responder r) override {
    open_.emplace_back("transfer", std::move(r));
  }

  // Completes the oldest pending request with `outcome`. Returns the kind of that request, or
  // "nothing" if no request is pending.
  std::string Complete(Error outcome = Error::kOk) {
    if (open_.empty()) {
      return "nothing";
    }
    auto pending = std::move(open_.front());
    open_.pop_front();
    pending.second.Send(outcome);
    return pending.first;
  }

 private:
  std::deque<std::pair<std::string, Responder>> open_;
};

class NoLeases : public mvcc::LeaseLookup {
 public:
  bool Exists(LeaseId) const override { return false; }
};

// A backend whose CollectGarbage() runs a test callback, and then records whether the garbage
// collection has been canceled.
class InterruptedBackend : public testing::FileBackend {
 public:
  InterruptedBackend(sim::Disk& disk, std::function<void()> meanwhile)
      : FileBackend(disk, "/store", {}), meanwhile_(std::move(meanwhile)) {
    EXPECT_EQ(Load(), Status());
  }
  Status CollectGarbage(const backend::GarbageCollectionJob& job) override {
    meanwhile_();
    was_canceled = !job.control.Check().ok();
    return was_canceled ? absl::CancelledError() : absl::OkStatus();
  }
  uint64_t ValueLogBytes() const override { return value_log_bytes; }
  bool was_canceled = false;
  uint64_t value_log_bytes = 0;

 private:
  const std::function<void()> meanwhile_;
};

struct FakeLogOwner : FlushScheduler::Host {
  std::optional<raft::SnapshotMeta> MetaAt(Index index) override {
    return raft::SnapshotMeta{{}, index, Term(2)};
  }
  std::optional<Index> HoldFrom() override { return held; }
  void CompactLog(Index index) override { released = index; }

  std::optional<Index> held;
  Index released;
};

class MemberComponentsTest : public ContextFixture<> {
 protected:
  static constexpr MemberId kThis{1}, kOther{2};
  static constexpr LeaseId kLease{7};

  MemberComponentsTest() {
    options_.strict_reconfig_check = false;
    shared_.accepting = true;
    membership::View view;
    view.cluster_version = "3.7.0";
    for (const MemberId id : {kThis, kOther}) {
      view.members[id].id = id;
    }
    cluster_.Adopt(view);
    EXPECT_TRUE(lessor_.Grant(kLease, 10, clock_.Now(), batch_).ok());
    lessor_.Promote(Term(2), seconds(0), clock_.Now());
    SetLeader(kThis);
  }
  void SetLeader(MemberId leader) {
    shared_.leadership.Set(leader, Term(2), leader == kThis, clock_.Now());
    shared_.leadership.OnTick(clock_.Now(), options_.heartbeat);
    shared_.leadership.OnQuorumHeard(clock_.Now());
    shared_.applied_term = 2;
  }
  Responder Client() {
    reply_.reset();
    return Responder::Calling([this](Reply&& reply) { reply_ = std::move(reply); });
  }
  Error Outcome() const { return reply_.value().error; }
  int64_t RenewedTtl() const { return std::get<LeaseRenewResult>(reply_.value().body).ttl_s; }

  sim::Disk disk_;
  ScriptedConsensus raft_;
  backend::WriteBatch batch_;
  lease::Lessor lessor_{{}, metrics_};
  StoreRegistry stores_{PosixFileSystem(), {"", backend::NewMemoryBackend(), nullptr}};
  std::unique_ptr<mvcc::Store> store_ = mvcc::Store::Open(*stores_.backend(), {}).value();
  LeaderCalls calls_{context_};
  RevocationBarrier revocations_;
  LeaseRouter leases_{context_, lessor_, revocations_, raft_, calls_};
  MembershipChanges changes_{context_, raft_};
  std::optional<Reply> reply_;
};

TEST(ResponderDeathTest, RequestWithoutAReplyAborts) {
  EXPECT_DEATH(Responder::Calling([](Reply&&) {}), "every request gets a reply");
  EXPECT_DEATH(Responder::Calling([](Reply&&) {}) = Responder(), "every request gets a reply");
}

TEST_F(MemberComponentsTest, PausedLeaderChecksItsQuorumBeforeRenewing) {
  leases_.Renew(kLease, LeaseRouter::From::kClient, Client());
  EXPECT_EQ(RenewedTtl(), 10);
  clock_.Advance(seconds(1));
  leases_.Renew(kLease, LeaseRouter::From::kClient, Client());
  EXPECT_EQ(raft_.Complete(Error::kTimeout), "barrier");
  EXPECT_EQ(Outcome(), Error::kNotPrimaryLessor);
  leases_.Renew(kLease, LeaseRouter::From::kClient, Client());
  EXPECT_EQ(raft_.Complete(), "barrier");
  EXPECT_EQ(RenewedTtl(), 10);
}

TEST_F(MemberComponentsTest, FollowerForwardsOnlyClientCallsAndServesThemOnceItLeads) {
  SetLeader(kOther);
  leases_.TimeToLive(kLease, LeaseRouter::From::kMember, Client());
  EXPECT_EQ(Outcome(), Error::kNotPrimaryLessor);
  leases_.Renew(kLease, LeaseRouter::From::kClient, Client());
  EXPECT_FALSE(reply_);
  SetLeader(kThis);
  calls_.Run(clock_.Now());
  EXPECT_EQ(RenewedTtl(), 10);
}

TEST_F(MemberComponentsTest, RenewalOfAnExpiredLeaseWaitsForItsRevocation) {
  clock_.Advance(seconds(11));
  SetLeader(kThis);
  leases_.Renew(kLease, LeaseRouter::From::kClient, Client());
  EXPECT_FALSE(reply_);
  EXPECT_EQ(lessor_.Revoke(kLease, batch_), Error::kOk);
  EXPECT_EQ(RenewedTtl(), 0);
}

TEST_F(MemberComponentsTest, LeaderIsRemovedAfterATransferEvenIfThatFails) {
  changes_.Change({.kind = MemberChange::Kind::kRemove, .id = kThis}, Client());
  EXPECT_EQ(raft_.Complete(Error::kLeaderTransferTimeout), "transfer");
  EXPECT_EQ(raft_.Complete(), "change");
  EXPECT_EQ(Outcome(), Error::kOk);
}

TEST_F(MemberComponentsTest, OnlyVoterIsNotRemovedEvenWithoutTheStrictCheck) {
  membership::View view = *cluster_.view();
  view.members[kOther].is_learner = true;
  cluster_.Adopt(view);
  changes_.Change({.kind = MemberChange::Kind::kRemove, .id = kThis}, Client());
  EXPECT_EQ(raft_.Complete(), "nothing") << "an etcd learner would panic at the entry";
  EXPECT_EQ(Outcome(), Error::kLastVoter);
}

TEST_F(MemberComponentsTest, DowngradeIsProposedOnlyToThePreviousVersion) {
  RunDowngrade(cluster_, raft_, Server::DowngradeAction::kEnable, "3.5", Client());
  EXPECT_EQ(raft_.Complete(), "barrier");
  EXPECT_EQ(Outcome(), Error::kInvalidDowngradeTargetVersion);
  RunDowngrade(cluster_, raft_, Server::DowngradeAction::kEnable, "3.6", Client());
  EXPECT_EQ(raft_.Complete(), "barrier");
  EXPECT_EQ(raft_.Complete(), "DowngradeInfoSet");
  EXPECT_EQ(std::get<DowngradeResult>(reply_.value().body).version, "3.7");
}

TEST_F(MemberComponentsTest, CancelingADowngradeWaitsUntilThisMemberIsCurrent) {
  RunDowngrade(cluster_, raft_, Server::DowngradeAction::kCancel, "", Client());
  EXPECT_FALSE(reply_.has_value());
  EXPECT_EQ(raft_.Complete(), "barrier");
  EXPECT_EQ(Outcome(), Error::kOk);
}

TEST_F(MemberComponentsTest, StopFailsJobsThatHaveNotStarted) {
  StoreJobs jobs(context_, stores_, *store_);
  jobs.HashKv(99, Client());
  pool_.Run();
  EXPECT_EQ(Outcome(), Error::kFutureRev);
  jobs.Hash(Client());
  jobs.Stop();
  pool_.Run();
  EXPECT_EQ(Outcome(), Error::kStopped);
}

TEST_F(MemberComponentsTest, JobRestartsWhenItsStoreIsReplaced) {
  StoreJobs jobs(context_, stores_, *store_);
  int collections_of_next = 0;
  const auto next = std::make_shared<InterruptedBackend>(disk_, [&] { ++collections_of_next; });
  const auto old = std::make_shared<InterruptedBackend>(disk_, [&] {
    stores_.Replace("next", next, nullptr, nullptr);
    ++shared_.installs;
    jobs.Tick(clock_.Now());
  });
  stores_.Replace("old", old, nullptr, nullptr);
  jobs.Defragment(Client());
  pool_.Run();
  EXPECT_TRUE(old->was_canceled);
  EXPECT_FALSE(next->was_canceled);
  EXPECT_EQ(collections_of_next, 1);
  EXPECT_EQ(Outcome(), Error::kOk);
}

TEST_F(MemberComponentsTest, CollectionWaitsForACompactionUnlessWritesEnlargeTheValueLog) {
  options_.garbage_bytes_min = 100;
  const std::shared_ptr<backend::Backend> memory = stores_.backend();
  const auto publish = [&] {
    ASSERT_EQ(memory->Write(batch_, {}), Status());
    batch_.Clear();
    store_->Publish([](auto&&) {});
  };
  ASSERT_EQ(store_->Compact(1, batch_), Error::kOk);
  publish();
  int collections = 0;
  const auto files = std::make_shared<InterruptedBackend>(disk_, [&] { ++collections; });
  stores_.Replace("files", files, nullptr, nullptr);
  StoreJobs jobs(context_, stores_, *store_);
  const auto collects_at = [&](uint64_t bytes) {
    files->value_log_bytes = bytes;
    jobs.Tick(clock_.Now());
    pool_.Run();
    return std::exchange(collections, 0) > 0;
  };
  EXPECT_FALSE(collects_at(8000));
  EXPECT_FALSE(collects_at(9000));
  EXPECT_TRUE(collects_at(9001));
  EXPECT_FALSE(collects_at(800));
  while (store_->CompactSome(batch_)) {
    publish();
  }
  EXPECT_TRUE(collects_at(800));
}

TEST_F(MemberComponentsTest, JobsFailWhenTheStoreBecomesFaulty) {
  StoreJobs jobs(context_, stores_, *store_);
  const auto faulty = std::make_shared<InterruptedBackend>(disk_, [&] {
    shared_.repair.Advance(RepairEvent::kStoreDiverged);
    jobs.Tick(clock_.Now());
  });
  stores_.Replace("faulty", faulty, nullptr, nullptr);
  jobs.Defragment(Client());
  pool_.Run();
  EXPECT_TRUE(faulty->was_canceled);
  EXPECT_EQ(Outcome(), Error::kStoreFault);
  jobs.HashKv(0, Client());
  pool_.Run();
  EXPECT_EQ(Outcome(), Error::kStoreFault);
}

TEST_F(MemberComponentsTest, WalIsReleasedOnlyIfFlushedAndNotNeededByAFollower) {
  options_.snapshot_count = 100;
  options_.snapshot_catchup_entries = 10;
  FakeLogOwner log;
  FlushScheduler scheduler(context_, log, stores_, {}, /*release_at_start=*/false);
  log.held = Index(50);
  for (const auto& [applied, expected] : {std::pair{200u, 50u}, {400u, 390u}}) {
    ASSERT_TRUE(stores_.backend()->Write(batch_, {Index(applied), Term(2), {}}).ok());
    scheduler.Tick(clock_.Now());
    EXPECT_LT(log.released.value(), expected) << "not flushed yet";
    ASSERT_TRUE(stores_.backend()->Flush().ok());
    scheduler.Tick(clock_.Now());
    EXPECT_EQ(log.released.value(), expected);
    log.held.reset();
  }
}

TEST_F(MemberComponentsTest, LargeStoreKeepsALogOfASixteenthOfItsSize) {
  constexpr uint64_t kEntryBytes = 1 << 20;
  options_.snapshot_count = 100;
  options_.snapshot_catchup_entries = 10;
  FakeLogOwner log;
  FlushScheduler scheduler(context_, log, stores_, {}, /*release_at_start=*/false);
  uint64_t applied = 0;
  const auto kept_after = [&](uint64_t entries) {
    for (const uint64_t end = applied + entries; applied < end;) {
      applied += 100;
      shared_.wal_bytes = applied * kEntryBytes;
      shared_.wal_last_index = applied;
      EXPECT_TRUE(stores_.backend()->Write(batch_, {Index(applied), Term(2), {}}).ok());
      EXPECT_TRUE(stores_.backend()->Flush().ok());
      scheduler.Tick(clock_.Now());
    }
    return applied - log.released.value();
  };
  shared_.store_used_bytes = 16 * 2000 * kEntryBytes;
  EXPECT_EQ(kept_after(1500), 1500U);
  EXPECT_EQ(kept_after(5000), 2000U);
  shared_.store_used_bytes = 16 * 500 * kEntryBytes;
  EXPECT_EQ(kept_after(100), 500U);
  shared_.store_used_bytes = 1000 * kEntryBytes;
  EXPECT_EQ(kept_after(100), 10U) << "a small store keeps the configured number of entries";
}

TEST_F(MemberComponentsTest, SmallEntriesAreKeptUntilTheyAreAsLargeAsTheStore) {
  constexpr uint64_t kEntryBytes = 100;
  FakeLogOwner log;
  FlushScheduler scheduler(context_, log, stores_, {}, /*release_at_start=*/false);
  shared_.store_used_bytes = 500'000 * kEntryBytes;
  for (uint64_t applied = 100'000; applied <= 800'000; applied += 100'000) {
    shared_.wal_bytes = applied * kEntryBytes;
    shared_.wal_last_index = applied;
    ASSERT_TRUE(stores_.backend()->Write(batch_, {Index(applied), Term(2), {}}).ok());
    ASSERT_TRUE(stores_.backend()->Flush().ok());
    scheduler.Tick(clock_.Now());
    EXPECT_EQ(applied - log.released.value(), std::min<uint64_t>(applied, 500'000));
  }
}

TEST_F(MemberComponentsTest, HashesOfCompactionsDoNotPileUpOnALargeStore) {
  StoreJobs jobs(context_, stores_, *store_);
  const NoLeases leases;
  mvcc::WriteContext context{batch_, leases};
  // Each compaction queues a job that hashes the store. The larger the key index, the fewer such
  // jobs may be pending. Use a huge key, so that a few puts make the index large.
  const std::string key(256 << 10, 'k');
  for (int i = 0; i < 10; ++i) {
    ASSERT_TRUE(store_->Put({.key = key}, context).ok());
  }
  ASSERT_TRUE(stores_.backend()->Write(batch_, {Index(1), Term(2), {}}).ok());
  store_->Publish([](std::vector<mvcc::EventBatch>&&) {});
  const auto hash_at = [&](int64_t revision) {
    jobs.HashCompaction({revision, -1, store_->View()});
  };
  for (int i = 0; i < 100; ++i) {
    hash_at(2);
  }
  hash_at(3);
  pool_.Run();
  EXPECT_TRUE(jobs.compaction_hashes().Find(2));
  EXPECT_FALSE(jobs.compaction_hashes().Find(3));
  hash_at(4);
  pool_.Run();
  EXPECT_TRUE(jobs.compaction_hashes().Find(4));
}

TEST_F(MemberComponentsTest, ClusterVersionsAreComparedAsNumbers) {
  Alarms alarms(metrics_);
  auth::Store users;
  SeededRandom random(1);
  Logins logins(options_, users, clock_, random);
  const Authorizer authorizer(users, *store_);
  const StateMachine state{*store_, lessor_,    cluster_, alarms, users,
                           logins,  authorizer, kThis,    -1};
  for (const std::string version : {"3.5.0", "3.6.0", "3.10.0", "4.0.0"}) {
    membershippb::ClusterVersionSetRequest request;
    request.set_ver(version);
    const std::string bytes = request.SerializeAsString();
    ApplyEffects effects;
    batch_.Clear();
    state.Apply({{}, static_cast<uint32_t>(RequestKind::kClusterVersionSet), bytes}, Index(1), {},
                batch_, &effects);
    EXPECT_EQ(batch_.at(0).key, backend::StateKey("meta", "storageVersion"));
    EXPECT_EQ(batch_.at(0).is_delete, version == "3.5.0") << version;
  }
}

TEST_F(MemberComponentsTest, PutOverTheQuotaIsAppliedUntilTheAlarmIsRaised) {
  Alarms alarms(metrics_);
  auth::Store users;
  SeededRandom random(1);
  Logins logins(options_, users, clock_, random);
  const Authorizer authorizer(users, *store_);
  const StateMachine state{*store_, lessor_,    cluster_, alarms,           users,
                           logins,  authorizer, kThis,    /*quota_bytes=*/1};
  const std::string bytes = PutBytes("k", "");
  const DecodedEntry entry{{}, static_cast<uint32_t>(RequestKind::kPut), bytes};
  ApplyEffects effects;
  EXPECT_EQ(state.Apply(entry, Index(1), {}, batch_, &effects).error, Error::kOk);
  EXPECT_TRUE(effects.over_quota);
  EXPECT_EQ(store_->revision(), 2);
  alarms.Activate({kThis, AlarmType::kNoSpace}, batch_);
  EXPECT_EQ(state.Apply(entry, Index(2), {}, batch_, &effects).error, Error::kNoSpace);
  EXPECT_EQ(store_->revision(), 2);
}

TEST(IsHashDue, ALargeStoreIsHashedAfterAboutAsManyRevisionsAsItHasKeys) {
  for (const auto& [keys, expected] : {std::pair{0, 100}, {1'000'000, 100}, {10'000'000, 11}}) {
    int hashes = 0;
    for (int64_t previous = 0; previous < 100'000'000; previous += 1'000'000) {
      hashes += IsHashDue(keys, previous, previous + 1'000'000) ? 1 : 0;
    }
    EXPECT_EQ(hashes, expected) << keys;
  }
}

}  // namespace
}  // namespace mainstay::member
