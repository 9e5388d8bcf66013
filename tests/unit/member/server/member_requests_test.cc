// Tests the effect and the reply of each kind of request on a single member, including compaction,
// leases, alarms and the space quota. Several tests crash the member to check what survives.
#include <set>
#include <tuple>

#include "base/common/coding.h"
#include "tests/support/metric_value.h"
#include "tests/unit/member/harness.h"

namespace mainstay::member {
namespace {

using etcdserverpb::AlarmRequest;
using std::chrono::milliseconds;
using std::chrono::minutes;
using std::chrono::seconds;

class MemberRequestsTest : public MemberTest {};

TEST_F(MemberRequestsTest, DeletingNothingCreatesNoRevision) {
  Start();
  Put("a", "1");
  Reply none = Delete("zzz");
  EXPECT_EQ(none.revision, 2);
  EXPECT_EQ(std::get<mvcc::DeleteResult>(none.body).deleted, 0);
  Reply one = Delete("a");
  EXPECT_EQ(one.revision, 3);
  EXPECT_EQ(std::get<mvcc::DeleteResult>(one.body).deleted, 1);
}

TEST_F(MemberRequestsTest, TxnRunsItsBranchInOneRevision) {
  Start();
  Put("a", "1");
  etcdserverpb::TxnRequest txn;
  auto* compare = txn.add_compare();
  compare->set_key("a");
  compare->set_target(etcdserverpb::Compare::VALUE);
  compare->set_result(etcdserverpb::Compare::EQUAL);
  compare->set_value("1");
  for (const char* key : {"b", "c"}) {
    auto* put = txn.add_success()->mutable_request_put();
    put->set_key(key);
    put->set_value("x");
  }
  txn.add_failure()->mutable_request_delete_range()->set_key("a");
  const Reply reply = Do(RequestKind::kTxn, txn.SerializeAsString());
  EXPECT_EQ(reply.error, Error::kOk);
  EXPECT_TRUE(std::get<mvcc::TxnResult>(reply.body).succeeded);
  EXPECT_EQ(reply.revision, 3);
  EXPECT_EQ(Keys(), (std::vector<std::string>{"a", "b", "c"}));
  EXPECT_EQ(Put("d", "").revision, 4);
}

TEST_F(MemberRequestsTest, PutWithAnUnknownLeaseIsRejected) {
  Start();
  const Reply reply = Put("k", "v", 77);
  EXPECT_EQ(reply.error, Error::kLeaseNotFound);
  EXPECT_EQ(Revision(), 1);
}

TEST_F(MemberRequestsTest, OversizedRequestIsRejected) {
  options_.max_request_bytes = 1000;
  Start();
  Error rejected = Error::kOk;
  Propose(RequestKind::kPut, PutBytes("k", std::string(1001, 'v')), &rejected);
  EXPECT_EQ(rejected, Error::kRequestTooLarge);
  EXPECT_EQ(Put("k", std::string(900, 'v')).error, Error::kOk);
}

// At each compaction, etcd computes a hash before it removes any data. A later HashKV request for
// the compaction's revision returns that saved hash. Mainstay must do the same. The expected hashes
// come from etcd 3.7.1.
TEST_F(MemberRequestsTest, HashAtACompactedRevisionIsTheHashBeforeCompaction) {
  Start();
  const auto hash = [&](int64_t revision) {
    const uint64_t call = next_call_++;
    server_->HashKv(revision, {&sink_, call});
    Run();
    const auto result = std::get<HashKvResult>(Take(call).body);
    return std::tuple(result.hash, result.compact_revision, result.hash_revision);
  };
  using Hashed = std::tuple<uint32_t, int64_t, int64_t>;
  ASSERT_EQ(Grant(60, 17).error, Error::kOk);
  Put("foo", "bar");
  Put("k", "v", 17);
  Delete("foo");
  ASSERT_EQ(Compact(3, true).error, Error::kOk);
  EXPECT_EQ(hash(4), Hashed(1078105330u, 3, 4));
  EXPECT_EQ(hash(3), Hashed(1497393236u, -1, 3));
  ASSERT_EQ(Compact(4, true).error, Error::kOk);
  EXPECT_EQ(hash(4), Hashed(1078105330u, 3, 4));
  EXPECT_EQ(hash(3), Hashed(1497393236u, -1, 3));
  EXPECT_EQ(hash(0), Hashed(2881044257u, 4, 4));
  Put("z", "z");
  EXPECT_EQ(hash(5), Hashed(2018980031u, 4, 5));
}

// After replaying many WAL entries at startup, the member must flush its store. Otherwise a member
// that is killed repeatedly would have to replay more entries at each startup.
TEST_F(MemberRequestsTest, LongReplayIsFollowedByAFlush) {
  Start();
  for (int i = 0; i < 1500; ++i) {
    Put("k" + std::to_string(i), "v");
  }
  const Index before = member_.backend->flushed_applied_index();
  CrashAndRestart();
  EXPECT_EQ(Get("k1499"), "v");  // The restart has replayed all 1,500 puts.
  EXPECT_GE(member_.backend->flushed_applied_index().value(), before.value() + 1500);
}

TEST_F(MemberRequestsTest, UnknownRequestIsNotSkippedButStopsTheMemberAtEveryStart) {
  Start();
  const Index applied = member_.backend->applied().index;
  Propose(RequestKind{1999}, "");
  Run();
  EXPECT_NE(Message(member_.fatal).find("request field 1999"), std::string::npos) << member_.fatal;
  EXPECT_EQ(member_.backend->applied().index, applied);
  Crash();
  member_.fatal = Status();
  Start();
  EXPECT_NE(Message(member_.fatal).find("request field 1999"), std::string::npos) << member_.fatal;
}

TEST_F(MemberRequestsTest, TheStoreOfAnUnfinishedLiveMigrationIsRefused) {
  Start();
  Stop();
  backend::WriteBatch batch;
  backend::PutBucketEntry(batch, "cluster", "mainstayMigrating", "state");
  ASSERT_EQ(member_.next_backend->Write(batch, member_.next_backend->applied()), Status());
  const Status refused = Open();
  EXPECT_TRUE(absl::IsFailedPrecondition(refused)) << refused;
  EXPECT_NE(Message(refused).find("older than 0.4.0"), std::string::npos) << refused;
}

// An etcd member in the same cluster writes some read-only requests into the Raft log. Applying
// them must only advance the applied index.
TEST_F(MemberRequestsTest, ReadOnlyEntriesFromEtcdAreSkipped) {
  Start();
  Put("a", "1");
  const uint64_t applied = server_->GetStatus().raft_applied_index;
  const int64_t revision = server_->View().revision();
  const uint32_t fields[] = {3, 1013, 1102, 1106, 1107, 1202, 9900};
  for (const uint32_t field : fields) {
    EXPECT_EQ(Do(static_cast<RequestKind>(field), "").error, Error::kOk) << field;
  }
  EXPECT_TRUE(member_.fatal.ok()) << member_.fatal;
  EXPECT_EQ(server_->GetStatus().raft_applied_index, applied + std::size(fields));
  EXPECT_EQ(server_->View().revision(), revision);
}

TEST_F(MemberRequestsTest, LinearizableReadWaitsForAnEntryOfTheTerm) {
  Start();
  EXPECT_TRUE(server_->ReadBarrierInline());
  server_->ReadBarrier({&sink_, 500});
  Run();
  EXPECT_EQ(Take(500).error, Error::kOk);
  Crash();
  ASSERT_EQ(Open(), Status());
  EXPECT_FALSE(server_->ReadBarrierInline()) << "replay is not done";
  server_->Start();
  Run();
  EXPECT_TRUE(server_->ReadBarrierInline());
}

TEST_F(MemberRequestsTest, StopCompletesPendingRequestsAndRejectsNewOnes) {
  Start();
  const uint64_t call = Propose(RequestKind::kPut, PutBytes("k", "v"));
  server_->Stop();
  EXPECT_EQ(Take(call).error, Error::kOk) << "a request in progress completes";
  Error rejected = Error::kOk;
  Propose(RequestKind::kPut, PutBytes("k", "v"), &rejected);
  EXPECT_EQ(rejected, Error::kStopped);
  server_->ReadBarrier({&sink_, 900});
  EXPECT_EQ(Take(900).error, Error::kStopped);
}

// ---- Compaction

TEST_F(MemberRequestsTest, CompactionErrorsAndPhysicalWait) {
  Start();
  for (int i = 0; i < 10; ++i) {
    Put("k", std::to_string(i));
  }
  EXPECT_EQ(Compact(100).error, Error::kFutureRev);
  EXPECT_EQ(Compact(5, true).error, Error::kOk);
  EXPECT_EQ(server_->View().compact_revision(), 5);
  EXPECT_EQ(Compact(5).error, Error::kCompacted);
  EXPECT_EQ(Compact(4, true).error, Error::kCompacted);
  EXPECT_EQ(Get("k"), "9");
}

TEST_F(MemberRequestsTest, PhysicalCompactionKeepsOlderViewsReadable) {
  Start();
  for (int i = 0; i < 10; ++i) {
    Put("k", std::to_string(i));
  }
  std::optional<mvcc::ReadView> old = server_->View();
  const uint64_t call = Propose(RequestKind::kCompaction, CompactBytes(8, true));
  Run();
  Pass(seconds(2));
  const bool replied_early = sink_.replies.contains(call);
  StatusOr<Buffer> still = old->Get("k", 4);
  EXPECT_TRUE(still.ok()) << "an old view reads what it saw";
  old.reset();
  Pass(seconds(2));
  EXPECT_TRUE(replied_early || sink_.replies.contains(call));
  EXPECT_EQ(Take(call).error, Error::kOk);
}

// The test's last writes are deletions, so a compaction removes every trace of the newest
// revisions. The store's revision must not go backward if the member crashes during that
// compaction.
TEST_F(MemberRequestsTest, RevisionSurvivesACrashInCompaction) {
  Start();
  for (int i = 0; i < 300; ++i) {
    Put("k" + std::to_string(i), "v");
  }
  for (int i = 296; i < 300; ++i) {
    Delete("k" + std::to_string(i));
  }
  const int64_t revision = Revision();
  Propose(RequestKind::kCompaction, CompactBytes(revision));
  for (int i = 0; i < 3; ++i) {
    executor_.Step("raft");
    executor_.Step("wal");
    executor_.Step("raft");
    executor_.Step("apply");
  }
  CrashAndRestart();
  EXPECT_GE(Revision(), revision);
  EXPECT_EQ(Get("k0"), "v");
  EXPECT_EQ(Get("k299"), "<none>");
  EXPECT_EQ(Put("new", "v").revision, revision + 1);
}

// Deleted keys must stay deleted across restarts and across compactions below, at and above their
// tombstones.
TEST_F(MemberRequestsTest, DeletedKeysDoNotComeBack) {
  Start();
  std::set<std::string> model;
  std::vector<int64_t> targets;
  for (int i = 0; i < 200; ++i) {
    const std::string key = "k" + std::to_string(1000 + i);
    Put(key, "v");
    const Reply gone = Delete(key);
    if (i % 20 == 0) {
      targets.push_back(gone.revision - 1);
      targets.push_back(gone.revision);
    }
    if (i % 3 == 0) {
      Put(key, "again");
      model.insert(key);
    }
  }
  for (const int64_t target : targets) {
    EXPECT_EQ(Compact(target, true).error, Error::kOk);
    if (target % 3 == 0) {
      CrashAndRestart();
    }
    EXPECT_EQ(Keys(), std::vector<std::string>(model.begin(), model.end()))
        << "after compaction to " << target;
  }
}

TEST_F(MemberRequestsTest, PeriodicCompactionGoesThroughTheLog) {
  options_.auto_compaction_mode = AutoCompactionMode::kPeriodic;
  options_.auto_compaction_retention = minutes(10);
  Start();
  for (int i = 0; i < 5; ++i) {
    Put("k", std::to_string(i));
  }
  Pass(minutes(12));
  EXPECT_EQ(server_->View().compact_revision(), 1) << "the revision of ten minutes before";
  Pass(minutes(11));
  EXPECT_EQ(server_->View().compact_revision(), 6);
}

// ---- Leases

int64_t GrantedId(const Reply& reply) {
  return std::get<LeaseGrantResult>(reply.body).id.value();
}

// Revoking a lease without keys creates no revision. Revoking a lease with keys creates exactly
// one.
TEST_F(MemberRequestsTest, RevokeTakesARevisionOnlyForKeys) {
  Start();
  const int64_t empty = GrantedId(Grant(60));
  EXPECT_GT(empty, 0);
  EXPECT_EQ(Revoke(empty).revision, 1);
  const int64_t lease = GrantedId(Grant(60));
  for (const char* key : {"a", "b", "c"}) {
    Put(key, "v", lease);
  }
  Delete("b");
  const int64_t before = Revision();
  EXPECT_EQ(Revoke(lease).revision, before + 1);
  EXPECT_TRUE(Keys().empty());
  EXPECT_EQ(Revoke(lease).error, Error::kLeaseNotFound);
}

// The lessor drops a lease before the applier deletes its keys. These tests act at that moment.
class RevocationTest : public MemberTest {
 protected:
  static constexpr int64_t kLease = 7;
  void SetUp() override {
    MemberTest::SetUp();
    Start();
    Pass(lease::kExpiryRound / 4);  // The lease then expires between two rounds.
    ASSERT_EQ(Grant(2, kLease).error, Error::kOk);
    ASSERT_EQ(Put("leased", "v", kLease).error, Error::kOk);
  }
  void DuringRevocation(absl::AnyInvocable<void()> action) {
    ASSERT_TRUE(server_->components().boot.lessor->WaitSettled(LeaseId(kLease), std::move(action)));
  }
  // Returns a Responder that stores in `seen_` what a reader finds when the reply arrives.
  Responder ReadingOnReply() {
    return Responder::Calling([this](Reply&& reply) {
      EXPECT_EQ(reply.error, Error::kOk);
      seen_ = Get("leased");
    });
  }
  std::string seen_ = "no reply";
};

TEST_F(RevocationTest, AListWithoutTheLeaseWaitsUntilItsKeysAreGone) {
  DuringRevocation([this] { server_->AwaitRevocations(ReadingOnReply()); });
  ASSERT_EQ(Revoke(kLease).error, Error::kOk);
  EXPECT_EQ(seen_, "<none>");
}

TEST_F(RevocationTest, ARenewalReportsTheExpiryOnlyWhenTheKeysAreGone) {
  Pass(std::chrono::milliseconds(2001));
  ASSERT_EQ(Get("leased"), "v");
  server_->LeaseRenew(LeaseId(kLease), ReadingOnReply());
  Pass(std::chrono::seconds(1));
  EXPECT_EQ(seen_, "<none>");
}

TEST_F(RevocationTest, AnAlarmDoesNotAppearBeforeAnEarlierPut) {
  DuringRevocation([this] {
    EXPECT_TRUE(server_->stored_alarms().no_space());
    seen_ = Get("earlier");
  });
  Propose(RequestKind::kPut, PutBytes("earlier", "v"));
  Propose(RequestKind::kAlarm,
          AlarmBytes(etcdserverpb::AlarmRequest::ACTIVATE, 1, etcdserverpb::NOSPACE));
  ASSERT_EQ(Revoke(kLease).error, Error::kOk);
  EXPECT_EQ(seen_, "v");
}

// Leases with negative IDs must work normally, including after a restart. The test also checks the
// errors for a duplicate lease ID and for a TTL that is too large.
TEST_F(MemberRequestsTest, NegativeLeaseIdsSurviveARestart) {
  Start();
  const int64_t lowest = std::numeric_limits<int64_t>::min();
  EXPECT_EQ(GrantedId(Grant(100, -1)), -1);
  EXPECT_EQ(GrantedId(Grant(100, lowest)), lowest);
  EXPECT_EQ(Grant(100, -1).error, Error::kLeaseExist);
  EXPECT_EQ(Grant(9'000'000'001, -1).error, Error::kLeaseTtlTooLarge);
  EXPECT_EQ(std::get<LeaseGrantResult>(Grant(0, 5).body).ttl_s, 2) << "raised to the minimum";
  EXPECT_EQ(Put("k", "v", -1).error, Error::kOk);
  CrashAndRestart();
  server_->LeaseTimeToLive(LeaseId(-1), {&sink_, 700});
  const Reply left = Take(700);
  const auto& ttl = std::get<LeaseTimeToLiveResult>(left.body);
  EXPECT_EQ(ttl.granted_ttl_s, 100);
  EXPECT_EQ(server_->store().KeysOfLease(LeaseId(-1)), std::vector<std::string>{"k"});
  EXPECT_EQ(server_->lessor().Leases().size(), 3u);
  Pass(seconds(104));
  EXPECT_EQ(Get("k"), "<none>") << "it expires with its key";
  EXPECT_TRUE(server_->lessor().Leases().empty());
}

TEST_F(MemberRequestsTest, LeaseLivesAsLongAsItIsKeptAlive) {
  Start();
  const int64_t lease = GrantedId(Grant(5));
  Put("k", "v", lease);
  for (int i = 0; i < 10; ++i) {
    Pass(seconds(3));
    server_->LeaseRenew(LeaseId(lease), {&sink_, 800});
    const Reply kept = Take(800);
    EXPECT_EQ(std::get<LeaseRenewResult>(kept.body).ttl_s, 5);
  }
  EXPECT_EQ(Get("k"), "v");
  const int64_t before = Revision();
  Pass(seconds(8));
  EXPECT_EQ(Get("k"), "<none>");
  EXPECT_EQ(Revision(), before + 1);
  server_->LeaseRenew(LeaseId(lease), {&sink_, 801});
  const Reply gone = Take(801);
  EXPECT_EQ(gone.error, Error::kOk);
  EXPECT_EQ(std::get<LeaseRenewResult>(gone.body).ttl_s, 0);
}

TEST_F(MemberRequestsTest, UnknownLeaseHasNoTimeToLive) {
  Start();
  server_->LeaseTimeToLive(LeaseId(42), {&sink_, 1});
  const Reply reply = Take(1);
  EXPECT_EQ(reply.error, Error::kOk);
  EXPECT_EQ(std::get<LeaseTimeToLiveResult>(reply.body).ttl_s, -1);
}

// ---- Alarms and the space quota

std::vector<AlarmMember> Alarmed(const Reply& reply) {
  return std::get<AlarmResult>(reply.body).alarms;
}

TEST_F(MemberRequestsTest, AlarmsAreReplicatedListedAndSurviveARestart) {
  Start();
  EXPECT_TRUE(Alarmed(AlarmCall(AlarmRequest::GET, 0, etcdserverpb::NONE)).empty());
  EXPECT_EQ(Alarmed(AlarmCall(AlarmRequest::ACTIVATE, 5, etcdserverpb::NOSPACE)).size(), 1u);
  EXPECT_TRUE(Alarmed(AlarmCall(AlarmRequest::ACTIVATE, 5, etcdserverpb::NONE)).empty());
  CrashAndRestart();
  EXPECT_EQ(Alarmed(AlarmCall(AlarmRequest::GET, 0, etcdserverpb::NOSPACE)),
            (std::vector<AlarmMember>{{MemberId(5), AlarmType::kNoSpace}}));
  EXPECT_TRUE(Alarmed(AlarmCall(AlarmRequest::GET, 0, etcdserverpb::CORRUPT)).empty());
  EXPECT_TRUE(Alarmed(AlarmCall(AlarmRequest::DEACTIVATE, 0, etcdserverpb::NOSPACE)).empty())
      << "member 0 is no wildcard on the server";
  EXPECT_EQ(Alarmed(AlarmCall(AlarmRequest::DEACTIVATE, 5, etcdserverpb::NOSPACE)).size(), 1u);
  EXPECT_EQ(Put("k", "v").error, Error::kOk);
}

TEST_F(MemberRequestsTest, CorruptAlarmRejectsChangesToKeysAndLeases) {
  Start();
  Put("k", "v");
  const int64_t lease = GrantedId(Grant(100));
  AlarmCall(AlarmRequest::ACTIVATE, 0, etcdserverpb::CORRUPT);
  EXPECT_EQ(Put("k", "w").error, Error::kCorrupt);
  EXPECT_EQ(Delete("k").error, Error::kCorrupt);
  EXPECT_EQ(Do(RequestKind::kTxn, "").error, Error::kCorrupt);
  EXPECT_EQ(Compact(2).error, Error::kCorrupt);
  EXPECT_EQ(Grant(10).error, Error::kCorrupt);
  EXPECT_EQ(Revoke(lease).error, Error::kCorrupt);
  EXPECT_EQ(Get("k"), "v") << "reads still work";
  AlarmCall(AlarmRequest::DEACTIVATE, 0, etcdserverpb::CORRUPT);
  EXPECT_EQ(Put("k", "w").error, Error::kOk);
}

class QuotaMemberTest : public MemberTest {
 protected:
  // Writes keys until a put fails, and returns that put's error.
  Error Fill() {
    for (int i = 0; i < 1000; ++i) {
      const std::string bytes = PutBytes("fill" + std::to_string(i), std::string(10000, 'x'));
      if (const Error rejected = server_->CheckQuota(RequestKind::kPut, bytes);
          rejected != Error::kOk) {
        Run();
        return rejected;
      }
      if (const Reply reply = Do(RequestKind::kPut, bytes); reply.error != Error::kOk) {
        return reply.error;
      }
    }
    return Error::kOk;
  }
};

// While the NOSPACE alarm is active, all requests that free space must work. Writes succeed again
// after a compaction and disarming the alarm.
TEST_F(QuotaMemberTest, CompactionAndDisarmRecoverFromNoSpace) {
  options_.quota_backend_bytes = 1 << 20;
  Start();
  const int64_t lease = GrantedId(Grant(1000));
  Put("leased", "v", lease);
  ASSERT_EQ(Fill(), Error::kNoSpace);
  const uint64_t self = server_->Header().member_id.value();
  EXPECT_EQ(server_->GetStatus().alarms,
            (std::vector<AlarmMember>{{MemberId(self), AlarmType::kNoSpace}}));

  etcdserverpb::TxnRequest deletes;
  deletes.add_success()->mutable_request_delete_range()->set_key("fill0");
  EXPECT_EQ(Do(RequestKind::kTxn, deletes.SerializeAsString()).error, Error::kOk)
      << "a txn of deletes costs nothing";
  EXPECT_EQ(Revoke(lease).error, Error::kOk);
  Error rejected = Error::kOk;
  Propose(RequestKind::kPut, PutBytes("new", std::string(300000, 'v')), &rejected);
  EXPECT_EQ(rejected, Error::kNoSpace);
  EXPECT_EQ(Delete("fill", "film").error, Error::kOk);
  EXPECT_EQ(Compact(Revision(), true).error, Error::kOk);

  EXPECT_EQ(Put("new", "v").error, Error::kNoSpace)
      << "the alarm stays active until it is disarmed";
  EXPECT_EQ(Alarmed(AlarmCall(AlarmRequest::DEACTIVATE, self, etcdserverpb::NOSPACE)).size(), 1u);
  EXPECT_EQ(Put("new", "v").error, Error::kOk);
}

TEST_F(QuotaMemberTest, StoredAlarmStaysUntilItIsDisarmed) {
  options_.quota_backend_bytes = 1 << 20;
  Start();
  ASSERT_EQ(Fill(), Error::kNoSpace);
  Delete("fill", "film");
  Compact(Revision(), true);
  Pass(minutes(3));
  EXPECT_EQ(Put("new", "v").error, Error::kNoSpace);
}

TEST_F(QuotaMemberTest, WriteThatCrossesTheQuotaSucceedsAndRaisesTheAlarm) {
  options_.quota_backend_bytes = 1 << 20;
  Start();
  // Propose all puts before any is applied, so that each passes the quota check at proposal time.
  // The later puts then exceed the quota when they are applied.
  std::vector<uint64_t> calls;
  for (int i = 0; i < 8; ++i) {
    calls.push_back(
        Propose(RequestKind::kPut, PutBytes("k" + std::to_string(i), std::string(200000, 'x'))));
  }
  Run();
  for (const uint64_t call : calls) {
    EXPECT_EQ(Take(call).error, Error::kOk);
  }
  EXPECT_EQ(Keys().size(), 8u) << "all of them were applied";
  EXPECT_EQ(server_->GetStatus().alarms.size(), 1u);
}

// Raft entries that change nothing, such as alarm queries, must still advance the applied index in
// the store. Otherwise the WAL could be truncated past that index, and after a crash the member
// would not find the entries that it has to replay.
TEST_F(MemberRequestsTest, AppliedIndexAdvancesForEveryKindOfEntry) {
  options_.snapshot_count = 10;
  options_.snapshot_catchup_entries = 5;
  Start();
  for (int i = 0; i < 100; ++i) {
    AlarmCall(AlarmRequest::GET, 0, etcdserverpb::NONE);
  }
  EXPECT_EQ(member_.backend->applied().index.value(), server_->GetStatus().raft_applied_index);
  Pass(minutes(3));
  EXPECT_GT(disk_.synced.compacted.index.value(), 50u) << "the log was released";
  CrashAndRestart();
  EXPECT_EQ(Put("k", "v").error, Error::kOk);
  EXPECT_EQ(Revision(), 2);
}

TEST_F(MemberTest, RenewalAfterACheckpointSurvivesARestart) {
  options_.lease_checkpoint = true;
  Start();
  ASSERT_EQ(Grant(400, 7).error, Error::kOk);
  Pass(std::chrono::seconds(310));
  server_->LeaseRenew(LeaseId(7), {&sink_, 1000});
  ASSERT_FALSE(sink_.replies.contains(1000));
  Run();
  EXPECT_EQ(std::get<LeaseRenewResult>(Take(1000).body).ttl_s, 400);
  CrashAndRestart();
  server_->LeaseTimeToLive(LeaseId(7), {&sink_, 1001});
  const Reply left = Take(1001);
  EXPECT_EQ(std::get<LeaseTimeToLiveResult>(left.body).ttl_s, 400);
}

TEST_F(MemberTest, LeaseExpiresOneTtlAfterARestart) {
  Start();
  ASSERT_EQ(Grant(12, 7).error, Error::kOk);
  ASSERT_EQ(Put("k", "v", 7).error, Error::kOk);
  Pass(std::chrono::seconds(4));
  CrashAndRestart();
  server_->LeaseTimeToLive(LeaseId(7), {&sink_, 1001});
  const Reply left = Take(1001);
  EXPECT_EQ(std::get<LeaseTimeToLiveResult>(left.body).ttl_s, 12);
  Pass(std::chrono::milliseconds(11900));
  EXPECT_EQ(Get("k"), "v");
  Pass(std::chrono::milliseconds(700));  // Expired leases are revoked twice per second.
  EXPECT_EQ(Get("k"), "<none>");
}

TEST_F(MemberTest, EmptyStoreHasBytesInUse) {
  Start();
  const MemberStatus empty = server_->GetStatus();
  EXPECT_GT(empty.db_size_in_use_bytes, 0);
  EXPECT_GE(empty.db_size_bytes, empty.db_size_in_use_bytes);
  ASSERT_EQ(Grant(60).error, Error::kOk);
  EXPECT_GT(server_->GetStatus().db_size_in_use_bytes, empty.db_size_in_use_bytes);
}

// The exact size of the store's files would tell a client how well its value compressed against
// the values of other clients.
TEST_F(MemberTest, ReportedSizesDoNotRevealTheExactSizeOfTheFiles) {
  Start();
  const auto grow_files = [&](const std::string& key, size_t bytes) {
    backend::WriteBatch batch;
    batch.Put(key, std::string(bytes, 'v'));
    EXPECT_EQ(member_.backend->Write(batch, member_.backend->applied()), Status());
    return server_->GetStatus().db_size_bytes;
  };
  EXPECT_EQ(grow_files("padding1", 2 << 20), 2 << 20);
  EXPECT_EQ(grow_files("padding2", 1000), 2 << 20);
  EXPECT_EQ(MetricValue(*member_.metrics, "mainstay_store_disk_bytes"), 3 << 20);
}

}  // namespace
}  // namespace mainstay::member
