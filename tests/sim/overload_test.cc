// Directed tests of floods, a full store, prefix quotas and slow disks on a simulated cluster. The
// History checks in every test that the members apply each entry in the same way.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <map>

#include "fmt/format.h"

#include "member/context/context.h"
#include "member/request/alarms.h"
#include "member/space/prefix_quota.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "tests/sim/client_checker.h"
#include "tests/sim/cluster.h"
#include "tests/sim/requests.h"
#include "tests/sim/seed_count.h"

namespace mainstay::sim {
namespace {

using member::RequestKind;
using std::chrono::milliseconds;
using std::chrono::seconds;
using ::testing::ElementsAre;
using ::testing::Key;

constexpr int64_t kSimQuota = 4 << 20;
constexpr Span kSimRetention = seconds(6);
constexpr char kLeaderLease[] = "/registry/leases/kube-system/scheduler";
constexpr char kTerminating[] = R"({"metadata":{"deletionTimestamp":"2026-01-01T00:00:00Z"}})";

// A client that keeps `streams` puts in flight on its own connection.
struct Writer {
  int node = 0;
  std::string prefix = {};
  uint64_t keys = 1;
  size_t value_bytes = 100;
  int streams = 1;
  Span pause = milliseconds(0);

  bool stopped = false;
  uint64_t sent = 0;
  std::map<Error, int> results = {};  // A lost response counts as kTimeout.
  Span slowest{0};
};

ClusterOptions SmallStore() {
  ClusterOptions options;
  options.server.quota_backend_bytes = kSimQuota;
  options.server.managed_quota_bytes_min = 1 << 20;
  options.server.emergency_retention = kSimRetention;
  options.machines.assign(3, Machine{.latencies = {.late_percent = 0}});
  return options;
}

class OverloadTest : public ::testing::Test {
 protected:
  void Start(ClusterOptions options = SmallStore(), uint64_t seed = 1) {
    cluster_ = nullptr;
    writers_.clear();
    cluster_ = std::make_unique<Cluster>(seed, std::move(options));
    checker_ = std::make_unique<ClientChecker>(cluster_->world, cluster_->history);
    cluster_->StartAll();
    Pass(seconds(10));
    leader_ = cluster_->Leader();
    ASSERT_NE(leader_, -1);
    follower_ = (leader_ + 1) % 3;
  }
  void TearDown() override { EXPECT_EQ(cluster_->world.violations(), std::vector<std::string>()); }
  void Pass(Span span) { cluster_->world.RunFor(span); }
  Node& At(int node) { return *cluster_->nodes.at(static_cast<size_t>(node)); }
  int64_t Used(int node) { return At(node).server().View().UsageOfPrefix("").bytes(); }
  uint64_t TermOf(int node) { return At(node).server().GetStatus().raft_term; }
  std::vector<member::AlarmMember> Alarms(int node) { return At(node).server().GetStatus().alarms; }

  Writer& Add(Writer options) {
    Writer& writer = writers_.emplace_back(std::move(options));
    for (int i = 0; i < writer.streams; ++i) {
      SendNext(writer);
    }
    return writer;
  }
  Writer& AddQuiet(int node, std::string key) {
    return Add({.node = node, .prefix = std::move(key), .pause = milliseconds(100)});
  }
  void SendNext(Writer& writer) {
    const std::string value = checker_->NewValue(writer.value_bytes);
    const auto done = [this, &writer, name = value.substr(0, 20),
                       began = cluster_->world.now()](const Response& response) {
      const bool responded = response.outcome != Response::Outcome::kLost;
      ++writer.results[responded ? response.error : Error::kTimeout];
      writer.slowest = std::max(writer.slowest, cluster_->world.now() - began);
      if (response.error == Error::kTooManyRequests || response.error == Error::kPrefixQuota) {
        checker_->Refused(name);
      }
      cluster_->world.After(response.ok() ? writer.pause : milliseconds(100), [this, &writer] {
        if (!writer.stopped) {
          SendNext(writer);
        }
      });
    };
    cluster_->client_network.Write(
        writer.node, RequestKind::kPut,
        PutBytes(writer.prefix + std::to_string(writer.sent++ % writer.keys), value), seconds(10),
        done, writer.prefix);
  }
  Error Do(int node, RequestKind kind, std::string request) {
    std::optional<Response> response;
    cluster_->client_network.Write(node, kind, std::move(request), seconds(10),
                                   [&](Response r) { response = std::move(r); });
    while (!response && !cluster_->world.failed()) {
      Pass(milliseconds(5));
    }
    return response && response->outcome != Response::Outcome::kLost ? response->error
                                                                     : Error::kTimeout;
  }
  Error Put(int node, std::string_view key, std::string_view value = "v") {
    return Do(node, RequestKind::kPut, PutBytes(key, value));
  }
  void SetQuota(const member::PrefixQuota& quota) {
    ASSERT_EQ(Do(leader_, member::kQuotaRequestKind,
                 SetQuotaBytes(*At(leader_).server().space().quota_table(), quota)),
              Error::kOk);
    Pass(milliseconds(200));
  }
  void FillWithHistory(int64_t percent) {
    while (Used(leader_) < kSimQuota / 100 * percent) {
      ASSERT_EQ(Put(leader_, "key0", std::string(10'000, 'v')), Error::kOk);
    }
  }
  // Creates objects through `node` until the store refuses them.
  void FillWithLiveObjects(int node) {
    Writer& filler = Add({.node = node,
                          .prefix = "/registry/secrets/",
                          .keys = 10'000,
                          .value_bytes = 20'000,
                          .streams = 50});
    Pass(seconds(3));
    filler.stopped = true;
    Pass(seconds(1));
    ASSERT_THAT(filler.results, ElementsAre(Key(Error::kOk), Key(Error::kNoSpace)));
  }

  std::deque<Writer> writers_;
  std::unique_ptr<ClientChecker> checker_;
  std::unique_ptr<Cluster> cluster_;
  int leader_ = 0, follower_ = 0;
};

// Several seeds are needed, because the members finish each compaction at different times.
TEST_F(OverloadTest, FloodOfHistoryIsDelayedAndCompactedWithoutAnAlarm) {
  for (uint64_t seed = 1; seed <= SeedCount(10); ++seed) {
    SCOPED_TRACE(seed);
    Start(SmallStore(), seed);
    Writer& flood = Add({.node = follower_,
                         .prefix = "/registry/configmaps/",
                         .keys = 4,
                         .value_bytes = 10'000,
                         .streams = 20});
    Writer& quiet = AddQuiet(follower_, "/registry/pods/");
    Writer& lease = AddQuiet(leader_, kLeaderLease);
    std::deque<int64_t> revisions(kSimRetention / seconds(1), 1);
    for (int second = 0; second < 40; ++second) {
      Pass(seconds(1));
      ASSERT_LE(cluster_->history.compacted(), revisions.front()) << "recent history was compacted";
      revisions.pop_front();
      revisions.push_back(cluster_->history.revision());
      ASSERT_THAT(Alarms(leader_), ElementsAre());
    }
    EXPECT_GT(flood.results[Error::kOk] * 10'000, 3 * kSimQuota);
    EXPECT_EQ(flood.results[Error::kNoSpace], 0);
    for (const Writer* writer : {&quiet, &lease}) {
      EXPECT_THAT(writer->results, ElementsAre(Key(Error::kOk)));
      EXPECT_LT(writer->slowest, milliseconds(20));
    }
    EXPECT_THAT(At(follower_).metrics().RenderText(),
                ::testing::ContainsRegex("\nmainstay_emergency_compactions_total [1-9]"));
  }
}

TEST_F(OverloadTest, EmergencyCompactionsContinueWithoutTheOldLeader) {
  Start();
  Add({.node = follower_, .prefix = "/flood/", .value_bytes = 10'000, .streams = 5});
  Pass(seconds(10));
  At(leader_).Kill();
  // Split votes can make the election take several election timeouts.
  for (int waited = 0; cluster_->Leader() == -1; ++waited) {
    ASSERT_LT(waited, 60);
    Pass(seconds(1));
  }
  const int64_t compacted = cluster_->history.compacted();
  Pass(2 * kSimRetention);
  EXPECT_GT(cluster_->history.compacted(), compacted);
  EXPECT_EQ(Put(follower_, "/registry/pods/a"), Error::kOk);
}

TEST_F(OverloadTest, AlarmAloneCausesNoEmergencyCompaction) {
  Start();
  ASSERT_EQ(Put(leader_, "key"), Error::kOk);
  ASSERT_EQ(Put(leader_, "key"), Error::kOk);
  const Buffer raise =
      member::EncodeAlarmRequest({At(leader_).id(), member::AlarmType::kNoSpace}, /*active=*/true);
  ASSERT_EQ(Do(leader_, RequestKind::kAlarm, std::string(raise.view())), Error::kOk);
  Pass(3 * kSimRetention);
  EXPECT_EQ(cluster_->history.compacted(), -1);
}

TEST_F(OverloadTest, EmergencyCompactionWaitsUntilAllMembersAreKnownToRunMainstay) {
  Start();
  cluster_->network.ActAs(follower_, Network::Implementation::kEtcd);
  Pass(seconds(7));
  FillWithHistory(96);
  Add({.node = leader_, .prefix = "key", .pause = seconds(1)});
  Pass(3 * kSimRetention);
  EXPECT_EQ(cluster_->history.compacted(), -1) << "beside an etcd member";
  At(follower_).Kill();
  for (const int node : {leader_, (leader_ + 2) % 3}) {
    At(node).Kill();
    ASSERT_TRUE(At(node).Start().ok());
  }
  Pass(3 * kSimRetention);
  EXPECT_EQ(cluster_->history.compacted(), -1) << "beside a member that has never responded";
  cluster_->network.ActAs(follower_, Network::Implementation::kCurrent);
  ASSERT_TRUE(At(follower_).Start().ok());
  Pass(3 * kSimRetention);
  EXPECT_GT(cluster_->history.compacted(), 0);
}

TEST_F(OverloadTest, SmallWritesThatReadMuchDoNotDelayOtherConnections) {
  Start();
  std::vector<member::Proposal> writes;
  for (int i = 0; i < 20; ++i) {
    writes.push_back({.request = Buffer::Copy(PutBytes("costly", "")),
                      .info = {.username = "", .client_address = "costly"},
                      .work_bytes = 100 << 20});
  }
  writes.push_back({.request = Buffer::Copy(PutBytes("cheap", ""))});
  At(leader_).server().Propose(writes);
  Pass(seconds(3));
  EXPECT_EQ(At(leader_).server().View().revision(), 22);
  EXPECT_FALSE(At(leader_).server().View().Get("cheap", 3)->empty());
}

TEST_F(OverloadTest, AWaitingWriteFailsOnceTheEstimateOfItsWorkIsOutdated) {
  Start();
  std::vector<member::Proposal> writes;
  for (int i = 0; i < 20; ++i) {
    writes.push_back({.request = Buffer::Copy(PutBytes("costly", std::string(1000, 'v'))),
                      .work_bytes = 100 << 20,
                      .growth_bytes_max = 5000});
  }
  At(leader_).server().Propose(writes);
  Pass(seconds(3));
  EXPECT_THAT(At(leader_).server().View().revision(),
              ::testing::AllOf(::testing::Gt(2), ::testing::Lt(10)));
}

TEST_F(OverloadTest, FlagOrSmallQuotaTurnsEmergencyCompactionOff) {
  for (const bool by_flag : {true, false}) {
    ClusterOptions options = SmallStore();
    options.server.emergency_compaction = !by_flag;
    options.server.managed_quota_bytes_min = by_flag ? kSimQuota : kSimQuota + 1;
    Start(options);
    Writer& flood = Add({.node = leader_, .prefix = "/flood/", .value_bytes = 50'000});
    Pass(3 * kSimRetention);
    EXPECT_GT(flood.results[Error::kNoSpace], 0);
    EXPECT_EQ(cluster_->history.compacted(), -1);
    EXPECT_EQ(Put(leader_, kLeaderLease), by_flag ? Error::kOk : Error::kNoSpace);
  }
}

TEST_F(OverloadTest, FullStoreAcceptsVitalWritesAndRecoversAfterDeletes) {
  Start();
  FillWithLiveObjects(follower_);
  EXPECT_LT(Used(leader_), kSimQuota + 21'000);
  EXPECT_FALSE(At(leader_).server().stored_alarms().no_space());
  EXPECT_THAT(Alarms(leader_),
              ElementsAre(member::AlarmMember{At(leader_).id(), member::AlarmType::kNoSpace}));
  // The alarm and the reserve must survive a restart, and must not depend on all members.
  At(leader_).Kill();
  At((leader_ + 2) % 3).Kill();
  ASSERT_TRUE(At(leader_).Start().ok());
  Pass(seconds(10));
  EXPECT_EQ(Put(leader_, "/registry/pods/a"), Error::kNoSpace);
  EXPECT_EQ(Put(leader_, "/registry/secrets/1", "{}"), Error::kNoSpace);
  EXPECT_EQ(Put(leader_, "/registry/secrets/new", kTerminating), Error::kNoSpace);
  EXPECT_EQ(Do(leader_, RequestKind::kTxn, PutAllBytes({{kLeaderLease, "v"}, {"other", "v"}})),
            Error::kNoSpace);
  EXPECT_EQ(Put(leader_, kLeaderLease, std::string(30'000, 'x')), Error::kOk);
  EXPECT_GT(Used(leader_), kSimQuota);
  EXPECT_EQ(Put(leader_, "compact_rev_key"), Error::kOk);
  EXPECT_EQ(Do(leader_, RequestKind::kLeaseGrant, GrantBytes(7, 15)), Error::kOk);
  EXPECT_EQ(Put(leader_, "/registry/secrets/1", kTerminating), Error::kOk);

  ASSERT_TRUE(At((leader_ + 2) % 3).Start().ok());
  EXPECT_EQ(Do(leader_, RequestKind::kDeleteRange,
               DeleteBytes("/registry/secrets/", "/registry/secrets/5")),
            Error::kOk);
  AddQuiet(leader_, "/registry/pods/");
  Pass(2 * kSimRetention);
  EXPECT_THAT(Alarms(leader_), ElementsAre());
  EXPECT_EQ(Put(leader_, "/registry/pods/a"), Error::kOk);
}

TEST_F(OverloadTest, NoFloodOfVitalWritesTakesTheReserveOfTheControlPlane) {
  ClusterOptions options = SmallStore();
  options.server.emergency_compaction = false;
  Start(options);
  const auto lease_of = [](int team) { return fmt::format("/registry/leases/team{}/", team); };
  ASSERT_EQ(Put(leader_, kLeaderLease), Error::kOk);
  ASSERT_EQ(Put(leader_, "/other/leases/kube-system/0"), Error::kOk);
  for (int team = 0; team < 50; ++team) {
    ASSERT_EQ(Put(leader_, lease_of(team) + "0"), Error::kOk);
  }
  FillWithLiveObjects(leader_);
  const int64_t filled = Used(leader_);
  const std::string terminating = kTerminating + std::string(20'000, ' ');
  for (int i = 0; Put(leader_, "/registry/secrets/1", terminating) == Error::kOk; ++i) {
    ASSERT_LT(i, 5);
  }
  Add({.node = leader_, .prefix = kLeaderLease, .keys = 1000, .value_bytes = 1000, .streams = 50});
  Add({.node = leader_, .prefix = "/other/leases/kube-system/", .streams = 50});
  for (int team = 0; team < 50; ++team) {
    Add({.node = leader_, .prefix = lease_of(team)});
  }
  Pass(seconds(2));
  for (const Writer& flood : writers_) {
    EXPECT_THAT(flood.results, ElementsAre(Key(Error::kOk), Key(Error::kNoSpace)));
  }
  EXPECT_LT(Used(leader_), filled + kSimQuota / 16);
  EXPECT_EQ(Put(leader_, kLeaderLease), Error::kOk);
  EXPECT_EQ(Do(leader_, RequestKind::kLeaseGrant, GrantBytes(1, 15)), Error::kOk);
}

TEST_F(OverloadTest, CompactionsRefillTheReserveOfAStoreThatStaysFull) {
  Start();
  Writer& lease = Add(
      {.node = follower_, .prefix = kLeaderLease, .value_bytes = 500, .pause = milliseconds(500)});
  FillWithLiveObjects(leader_);
  Pass(seconds(150));
  EXPECT_THAT(lease.results, ElementsAre(Key(Error::kOk)));
  EXPECT_GT(cluster_->history.compacted(), 0);
}

TEST_F(OverloadTest, KeysThatAreCreatedAndDeletedDoNotUseUpTheReserve) {
  Start();
  FillWithLiveObjects(leader_);
  for (int i = 0; i < 100; ++i) {
    ASSERT_EQ(Put(leader_, kLeaderLease, std::string(500, 'x')), Error::kOk) << i;
    ASSERT_EQ(Do(leader_, RequestKind::kDeleteRange, DeleteBytes(kLeaderLease, "")), Error::kOk);
    Pass(seconds(1));
  }
}

TEST_F(OverloadTest, FloodWithoutADirectoryDoesNotDelayVitalWrites) {
  Start();
  Writer& lease = AddQuiet(leader_, "/registry/leases/team/");
  lease.pause = milliseconds(500);
  Add({.node = leader_, .prefix = "flat", .keys = 300, .value_bytes = 1000, .streams = 20});
  Pass(kSimRetention);
  EXPECT_EQ(Put(leader_, "/registry/leases/team/new", std::string(9000, 'x')), Error::kOk);
  EXPECT_THAT(lease.results, ElementsAre(Key(Error::kOk)));
  EXPECT_LT(lease.slowest, milliseconds(100));
}

TEST_F(OverloadTest, MemberThatStartsAlmostFullDelaysNoWriteThatFits) {
  Start();
  FillWithHistory(96);
  Pass(seconds(3));
  At(follower_).Stop();
  ASSERT_EQ(At(follower_).Start(), Status());
  Pass(seconds(2));
  const auto began = cluster_->world.now();
  EXPECT_EQ(Put(follower_, "key0", std::string(100'000, 'v')), Error::kOk);
  EXPECT_LT(cluster_->world.now() - began, seconds(1));
}

TEST_F(OverloadTest, FloodOfManyLeaseObjectsDelaysNoOtherDirectory) {
  Start();
  Writer& lease = AddQuiet(leader_, kLeaderLease);
  Writer& pod = AddQuiet(leader_, "/registry/pods/a/");
  for (int node = 0; node < 3; ++node) {
    Add({.node = node,
         .prefix = "/registry/leases/team/",
         .keys = 100,
         .value_bytes = 3000,
         .streams = 100});
  }
  Pass(3 * kSimRetention);
  EXPECT_GT(cluster_->history.compacted(), 0);
  for (const Writer* writer : {&lease, &pod}) {
    EXPECT_THAT(writer->results, ElementsAre(Key(Error::kOk)));
    EXPECT_LT(writer->slowest, milliseconds(100));
  }
}

TEST_F(OverloadTest, HistoryGoesOnlyWhenAWriteNeedsItAndOnlyInPart) {
  Start();
  FillWithHistory(96);
  Pass(5 * kSimRetention);
  ASSERT_EQ(Put(leader_, "new"), Error::kOk);
  Pass(kSimRetention);
  EXPECT_EQ(cluster_->history.compacted(), -1);
  ASSERT_EQ(Put(follower_, "key0"), Error::kOk);
  Pass(kSimRetention);
  EXPECT_EQ(Used(leader_) * 100 / kSimQuota, 84);
}

TEST_F(OverloadTest, RetentionOfAnyMemberIsKeptUnlessItsOperatorChoseOtherwise) {
  for (const bool chosen : {false, true}) {
    ClusterOptions options = SmallStore();
    options.machines[2].adjust_options = [chosen](member::Options& own) {
      own.auto_compaction_mode = member::AutoCompactionMode::kPeriodic;
      own.auto_compaction_retention = std::chrono::hours(72);
      own.emergency_compaction_explicit = chosen;
    };
    Start(options);
    Writer& flood = Add({.node = 0, .prefix = "/flood/", .value_bytes = 50'000});
    Pass(2 * kSimRetention);
    EXPECT_EQ(cluster_->history.compacted() > 0, chosen);
    EXPECT_EQ(flood.results.contains(Error::kNoSpace), !chosen);
  }
}

TEST_F(OverloadTest, MemberWithASmallerQuotaRefusesOnlyItsOwnClients) {
  ClusterOptions options = SmallStore();
  options.machines[0].adjust_options = [](member::Options& own) {
    own.quota_backend_bytes = kSimQuota / 4;
  };
  Start(options);
  Writer& flood = Add({.node = 0, .prefix = "/flood/", .value_bytes = 50'000});
  Writer& quiet = AddQuiet(1, "/flood/");
  Pass(3 * kSimRetention);
  EXPECT_TRUE(flood.results.contains(Error::kNoSpace));
  EXPECT_THAT(quiet.results, ElementsAre(Key(Error::kOk)));
  EXPECT_THAT(Alarms(1), ElementsAre());
  EXPECT_EQ(Put(0, kLeaderLease), Error::kOk);
  EXPECT_EQ(cluster_->history.compacted(), -1);
}

TEST_F(OverloadTest, RenewalsOutlastTheTombstonesOfAMassDelete) {
  Start();
  ASSERT_EQ(Put(leader_, kLeaderLease), Error::kOk);
  const std::string prefix = "/registry/events/" + std::string(5000, 'n');
  Writer& filler = Add({.node = leader_, .prefix = prefix, .keys = 10'000, .streams = 50});
  Pass(seconds(3));
  filler.stopped = true;
  ASSERT_EQ(Do(leader_, RequestKind::kDeleteRange, DeleteBytes(prefix, prefix + "x")), Error::kOk);
  ASSERT_GT(Used(leader_), kSimQuota * 3 / 2);
  EXPECT_EQ(Put(leader_, kLeaderLease), Error::kOk);
}

TEST_F(OverloadTest, PutsThatKeepTheirValueCannotOverrunTheQuota) {
  Start();
  ASSERT_EQ(Put(leader_, "/flood/large", std::string(100'000, 'x')), Error::kOk);
  etcdserverpb::PutRequest put;
  put.set_key("/flood/large");
  put.set_ignore_value(true);
  for (int i = 0; i < 100; ++i) {
    cluster_->client_network.Write(leader_, RequestKind::kPut, put.SerializeAsString(), seconds(10),
                                   [](const Response&) {});
  }
  Pass(seconds(2));
  EXPECT_GT(Used(leader_), kSimQuota / 2);
  EXPECT_LT(Used(leader_), kSimQuota);
}

TEST_F(OverloadTest, FloodGainsNothingByUsingManyKeyGroups) {
  Start();
  for (int group = 0; group < 300; ++group) {
    Add({.node = leader_, .prefix = fmt::format("/jobs/{}/", group), .value_bytes = 2000});
  }
  Writer& quiet = AddQuiet(follower_, "/registry/pods/");
  Pass(seconds(20));
  EXPECT_THAT(Alarms(leader_), ElementsAre());
  EXPECT_THAT(quiet.results, ElementsAre(Key(Error::kOk)));
}

TEST_F(OverloadTest, DisarmClearsOnlyTheAlarmThatWasRaisedByHand) {
  Start();
  FillWithLiveObjects(leader_);
  const member::AlarmMember alarm{At(leader_).id(), member::AlarmType::kNoSpace};
  const auto change = [&](bool active) {
    EXPECT_EQ(
        Do(follower_, RequestKind::kAlarm, std::string(EncodeAlarmRequest(alarm, active).view())),
        Error::kOk);
  };
  change(true);
  EXPECT_THAT(Alarms(follower_), ::testing::Contains(alarm));
  EXPECT_EQ(Put(follower_, kLeaderLease), Error::kNoSpace)
      << "an operator's alarm works as in etcd";
  change(false);
  EXPECT_EQ(Put(follower_, kLeaderLease), Error::kOk);
  EXPECT_EQ(Put(follower_, "ordinary"), Error::kNoSpace);
}

TEST_F(OverloadTest, RulesStayOffUntilAllMembersSupportThem) {
  Start();
  SetQuota({.pattern = "/limited/", .keys = 1});
  cluster_->network.ActAs(follower_, Network::Implementation::kEtcd);
  Pass(seconds(7));
  EXPECT_THAT(At(leader_).server().context().EtcdMembers(), ElementsAre(At(follower_).id()));
  EXPECT_EQ(Do(leader_, RequestKind::kTxn, PutAllBytes({{"/limited/a", ""}, {"/limited/b", ""}})),
            Error::kOk);
  cluster_->network.ActAs(follower_, Network::Implementation::kCurrent);
  Pass(seconds(7));
  EXPECT_EQ(Put(leader_, "/limited/c"), Error::kPrefixQuota);
  cluster_->network.ActAs(follower_, Network::Implementation::kEtcd);
  Pass(seconds(7));
  At(follower_).Kill();
  Pass(seconds(7));
  FillWithLiveObjects(leader_);
  EXPECT_EQ(Put(leader_, kLeaderLease), Error::kNoSpace);
}

TEST_F(OverloadTest, FullStoreRecoversWithoutTheMemberThroughWhichItWasFilled) {
  ClusterOptions options = SmallStore();
  options.server.emergency_compaction_explicit = true;
  Start(options);
  FillWithLiveObjects(follower_);
  At(follower_).Kill();
  At(leader_).Kill();
  ASSERT_EQ(At(leader_).Start(), Status());
  Pass(seconds(10));
  EXPECT_EQ(Alarms(leader_).size(), 1U);
  ASSERT_EQ(Do(leader_, RequestKind::kDeleteRange, DeleteBytes("/", "0")), Error::kOk);
  AddQuiet(leader_, "/registry/pods/");
  Pass(2 * kSimRetention);
  EXPECT_THAT(Alarms(leader_), ElementsAre());
  EXPECT_EQ(Put(leader_, "ordinary"), Error::kOk);
}

TEST_F(OverloadTest, PrefixQuotaIsExactUnderConcurrentWritesAndReachesANewStore) {
  ClusterOptions options = SmallStore();
  options.server.snapshot_count = 20;
  options.server.snapshot_catchup_entries = 5;
  Start(options);
  At(follower_).Stop();
  SetQuota({.pattern = "/registry/*/", .keys = 100});
  SetQuota({.pattern = "/registry/pods/", .keys = 150});
  SetQuota({.pattern = "/registry/events/", .keys = 1, .warn_only = true});
  for (const char* prefix : {"/registry/pods/", "/registry/jobs/", "/registry/events/"}) {
    Add({.node = leader_, .prefix = prefix, .keys = 300, .streams = 300, .pause = seconds(100)});
  }
  Pass(seconds(1));
  for (Writer& writer : writers_) {
    writer.stopped = true;
  }
  Pass(seconds(90));
  cluster_->StartAll();
  Pass(seconds(10));
  ASSERT_EQ(At(follower_).server().stores_installed(), 1U);
  const mvcc::ReadView view = At(follower_).server().View();
  EXPECT_EQ(view.UsageOfPrefix("/registry/pods/").keys, 150);
  EXPECT_EQ(view.UsageOfPrefix("/registry/jobs/").keys, 100);
  EXPECT_EQ(view.UsageOfPrefix("/registry/events/").keys, 300);
  EXPECT_EQ(Put(follower_, "/registry/jobs/new"), Error::kPrefixQuota);
  EXPECT_EQ(Put(follower_, std::string(*view.FirstKeyFrom("/registry/jobs/"))), Error::kOk);
  EXPECT_THAT(At(follower_).metrics().RenderText(),
              ::testing::ContainsRegex("\nmainstay_prefix_quota_used_ratio 300\n"));
}

TEST_F(OverloadTest, ByteQuotaRefusesOnlyGrowth) {
  Start();
  const std::string large(3000, 'x');
  ASSERT_EQ(Put(leader_, "/registry/leases/team/a", large), Error::kOk);
  ASSERT_EQ(Put(leader_, "/registry/pods/a", large), Error::kOk);
  ASSERT_EQ(Put(leader_, "/registry/pods/b", large), Error::kOk);
  SetQuota({.pattern = "/registry/*/", .bytes = 3000});
  EXPECT_EQ(Put(leader_, "/registry/pods/a", large + large), Error::kPrefixQuota);
  EXPECT_EQ(Put(leader_, "/registry/pods/a", large), Error::kOk);
  EXPECT_EQ(Put(leader_, "/registry/pods/a", kTerminating + large), Error::kOk);
  EXPECT_EQ(Put(leader_, "/registry/leases/team/a", large + "grows a little"), Error::kOk);
  EXPECT_EQ(Put(leader_, "/registry/leases/team/b"), Error::kPrefixQuota);
  EXPECT_EQ(
      Do(leader_, RequestKind::kDeleteRange, DeleteBytes("/registry/pods/", "/registry/pods0")),
      Error::kOk);
  EXPECT_EQ(Put(leader_, "/registry/pods/c"), Error::kOk) << "history does not count";
}

TEST_F(OverloadTest, ConnectionsShareTheWritePathByBytes) {
  ClusterOptions options = SmallStore();
  // The quota limits the window to 512 KiB, and the disks make each window take about 100 ms. A
  // simulated sync also covers the writes that arrive during it. With a fixed latency, the followers
  // could therefore stay just ahead of the leader, whose disk would then seem to be the slow one.
  options.server.quota_backend_bytes = 64 << 20;
  options.machines.assign(3, Machine{.latencies = {.sync_min = milliseconds(70),
                                                   .sync_max = milliseconds(100),
                                                   .late_percent = 0}});
  Start(options);
  const uint64_t term = TermOf(leader_);
  Writer& many = Add({.node = leader_, .prefix = "/many/", .value_bytes = 70'000, .streams = 400});
  Writer& few = Add({.node = leader_, .prefix = "/few/", .value_bytes = 140'000, .streams = 8});
  Writer& quiet = AddQuiet(leader_, "/registry/pods/");
  Pass(seconds(4));
  const int many_before = many.results[Error::kOk], few_before = few.results[Error::kOk];
  Pass(seconds(4));
  EXPECT_NEAR(many.results[Error::kOk] - many_before, 2 * (few.results[Error::kOk] - few_before),
              10);
  EXPECT_THAT(many.results, ElementsAre(Key(Error::kOk), Key(Error::kTooManyRequests)));
  EXPECT_THAT(few.results, ElementsAre(Key(Error::kOk)));
  EXPECT_THAT(quiet.results, ElementsAre(Key(Error::kOk)));
  EXPECT_LT(quiet.slowest, milliseconds(220));
  EXPECT_EQ(TermOf(leader_), term);
}

TEST_F(OverloadTest, ProtectedWriteOvertakesTheBacklogOfItsOwnConnection) {
  Start();
  for (int node = 0; node < 3; ++node) {
    At(node).process().SetSyncLatency(milliseconds(20));
  }
  for (int i = 0; i < 2000; ++i) {
    cluster_->client_network.Write(leader_, RequestKind::kPut, PutBytes("k", "v"), seconds(10),
                                   [](const Response&) {});
  }
  Pass(milliseconds(5));
  EXPECT_EQ(Put(leader_, kLeaderLease), Error::kOk);
  EXPECT_LT(cluster_->history.revision(), 400);
  EXPECT_EQ(Put(leader_, "ordinary"), Error::kOk);
  EXPECT_EQ(cluster_->history.revision(), 2003);
}

TEST_F(OverloadTest, LeaderWithASlowDiskHandsOverWithoutAFailedWrite) {
  Start();
  const uint64_t term = TermOf(leader_);
  Writer& through_leader = AddQuiet(leader_, "/a/");
  Writer& through_follower = AddQuiet(follower_, "/b/");
  At(leader_).process().SetSyncLatency(milliseconds(200));
  Pass(seconds(3));
  EXPECT_THAT(cluster_->Leader(), ::testing::AnyOf(follower_, (leader_ + 2) % 3));
  Pass(seconds(20));
  EXPECT_EQ(TermOf(follower_), term + 1);
  EXPECT_THAT(through_leader.results, ElementsAre(Key(Error::kOk)));
  EXPECT_THAT(through_follower.results, ElementsAre(Key(Error::kOk)));
}

// These disks are slow to sync, but each sync can take any number of writes.
TEST_F(OverloadTest, SlowSyncsOnAllMembersRefuseNoWrite) {
  for (const Span sync_time : {milliseconds(300), milliseconds(600), milliseconds(1500)}) {
    SCOPED_TRACE(sync_time.count());
    ClusterOptions options;
    options.server.wal_segment_bytes = 64'000'000;
    options.machines.assign(3, Machine{.latencies = {.late_percent = 0}});
    Start(options);
    Writer& quiet = AddQuiet(follower_, "/a/");
    Writer& lease = AddQuiet(follower_, kLeaderLease);
    Writer& pods = Add({.node = follower_,
                        .prefix = "/registry/pods/",
                        .keys = 100,
                        .value_bytes = 4000,
                        .streams = 200,
                        .pause = seconds(1)});
    Pass(seconds(3));
    for (int node = 0; node < 3; ++node) {
      At(node).process().SetSyncLatency(sync_time);
    }
    Pass(seconds(30));
    for (const Writer* writer : {&quiet, &lease, &pods}) {
      EXPECT_THAT(writer->results, ElementsAre(Key(Error::kOk)));
    }
    EXPECT_LT(lease.slowest, 4 * sync_time);
  }
}

TEST_F(OverloadTest, LeaderStaysIfAnotherLeaderWouldBeNoFaster) {
  for (const bool follower_is_down : {false, true}) {
    Start();
    const uint64_t term = TermOf(leader_);
    AddQuiet(leader_, "/a/");
    At(leader_).process().SetSyncLatency(milliseconds(200));
    if (follower_is_down) {
      At(follower_).Kill();
    } else {
      At(follower_).process().SetSyncLatency(milliseconds(120));
      At((leader_ + 2) % 3).process().SetSyncLatency(milliseconds(150));
    }
    Pass(seconds(60));
    EXPECT_EQ(TermOf(leader_), term);
  }
}

TEST_F(OverloadTest, MembersWithDifferentFlagsAgreeUnderFloodsAndCrashes) {
  for (uint64_t seed = 1; seed <= SeedCount(4); ++seed) {
    SCOPED_TRACE(seed);
    ClusterOptions options = SmallStore();
    SeededRandom random(seed);
    for (Machine& machine : options.machines) {
      machine.adjust_options = [&random](member::Options& own) {
        own.quota_backend_bytes =
            std::array<int64_t, 4>{-1, 900'000, 1'100'000, 1'500'000}[random.Below(4)];
        own.emergency_compaction = random.Below(3) != 0;
        own.protected_prefixes = {random.Below(2) == 0 ? "/0/" : "/1/"};
      };
    }
    Start(options, seed);
    SetQuota({.pattern = "/*/", .keys = 30});
    for (int node = 0; node < 3; ++node) {
      Add({.node = node,
           .prefix = fmt::format("/{}/", node),
           .keys = 40,
           .value_bytes = 5000,
           .streams = 5,
           .pause = milliseconds(100)});
    }
    for (int round = 0; round < 6; ++round) {
      Pass(seconds(4));
      At(static_cast<int>(random.Below(3))).LosePower(Survival::kEverything);
      Pass(seconds(1));
      cluster_->StartAll();
    }
    for (Writer& writer : writers_) {
      writer.stopped = true;
    }
    Pass(seconds(20));
    for (int node = 0; node < 3; ++node) {
      EXPECT_EQ(At(node).server().View().revision(), cluster_->history.revision());
      EXPECT_EQ(At(node).server().stored_alarms().Get({}), At(0).server().stored_alarms().Get({}));
      At(node).CompareStore();
    }
    ASSERT_EQ(cluster_->world.violations(), std::vector<std::string>());
  }
}

}  // namespace
}  // namespace mainstay::sim
