// Tests three routers on a network in memory, in which a test can break each channel.
#include "member/transport/router.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <deque>
#include <functional>
#include <map>

#include "member/transport/envelope.h"
#include "raft/codec.h"
#include "tests/support/manual_executor.h"
#include "tests/support/metric_value.h"
#include "tests/support/silent_peers.h"
#include "tests/unit/member/transport/recording_host.h"

namespace mainstay::transport {
namespace {

using raft::Message;
using raft::MessageType;

constexpr MemberId kA{1}, kB{2}, kC{3};
constexpr int kElection = 10;
constexpr int kSwitch = 6;  // A detour must be in use after this many ticks.

Channel ChannelTakenBy(const Message& m) {
  return IsEnvelope(m)                 ? ChannelOf(m)
         : m.type == MessageType::kApp ? Channel::kAppends
                                       : Channel::kMessages;
}
bool BetweenAAndB(const Message& m) {
  return m.from != kC && m.to != kC;
}
bool AppendsToB(const Message& m) {
  return m.from == kA && m.to == kB && ChannelTakenBy(m) == Channel::kAppends;
}

class RouterTest : public ::testing::Test {
 protected:
  struct Wire : testing::SilentPeers {
    void Start(Host& to, ClusterId, MemberId, Members) override { router = &to; }
    void Send(std::vector<Message> messages) override { SendEnvelopes(std::move(messages)); }
    void SendEnvelopes(std::vector<Message>&& messages) override {
      queue->insert(queue->end(), messages.begin(), messages.end());
    }
    void SendCall(MemberId, Call, std::chrono::nanoseconds, CallDone) override { ++http_calls; }
    std::deque<Message>* queue = nullptr;
    Host* router = nullptr;
    int http_calls = 0;
  };
  struct Member : RecordingHost {
    std::string LineageClaimFor(MemberId) const override { return lineage; }
    Status AdmitLineage(MemberId, std::string_view claim) override {
      return claim == lineage ? absl::OkStatus() : FailedPrecondition("another lineage");
    }
    std::string lineage = "first";
    bool paused = false;
    member::Report report;
    Wire wire;
    MetricRegistry metrics;
    std::unique_ptr<Peers> router;
  };

  RouterTest() {
    for (const MemberId id : {kA, kB, kC}) {
      Restart(id);
    }
    Pass(kElection);
  }
  Member& At(MemberId id) { return *members_.at(id.value() - 1); }
  void Restart(MemberId id) {
    Member& member = *(members_.at(id.value() - 1) = std::make_unique<Member>());
    member.response = [](const Call& call) { return CallResponse{.body = call.body + " done"}; };
    member.wire.queue = &queue_;
    member.router = NewRouter({member.wire, clock_, member.metrics, kElection,
                               std::chrono::milliseconds(100), processes_ += 2});
    member.router->Start(member, ClusterId(1), id, {{{kA, {}}, {kB, {}}, {kC, {}}}, {}});
  }
  void Deliver() {
    for (; !queue_.empty(); queue_.pop_front()) {
      if (!drops_(queue_.front()) && !At(queue_.front().to).paused) {
        At(queue_.front().to).wire.router->OnMessage(queue_.front());
      }
    }
  }
  void Pass(int ticks) {
    for (int i = 0; i < ticks; ++i) {
      clock_.Advance(std::chrono::milliseconds(100) - delay_);
      for (const auto& member : members_) {
        if (!member->paused) {
          // This message only shows the router whether the member is idle.
          member->router->Send({{.type = traffic_}});
          queue_.pop_back();
          member->router->Tick(member->report);
        }
      }
      clock_.Advance(delay_);
      Deliver();
    }
  }
  // Returns true if a message arrives exactly once and unchanged.
  bool Reaches(MemberId from, MemberId to, MessageType type = MessageType::kProp) {
    const Message message{
        .type = type, .to = to, .from = from, .entries = {{.data = Buffer::Copy("x")}}};
    At(from).router->Send({message});
    Deliver();
    return At(to).TakeMessages() == std::vector{message};
  }
  void CallB(const Route& route) {
    result_.clear();
    At(kA).router->SendCall(kB, CallOf(route, "call"), std::chrono::seconds(3),
                            [this](const StatusOr<CallResponse>& response) {
                              result_ += response.ok() ? response->body : "error";
                            });
    Deliver();
  }
  PathStatus PathToB() { return At(kA).router->PathTo(kB); }
  void Heal() {
    drops_ = [](const Message&) { return false; };
  }
  void Rest() {
    Heal();
    traffic_ = MessageType::kHeartbeat;
    Pass(20 * kElection);
  }
  // Returns the number of messages that A sends in the next `ticks`.
  int SentByAIn(int ticks) {
    int sent = 0;
    drops_ = [&sent](const Message& m) {
      sent += m.from == kA ? 1 : 0;
      return false;
    };
    Pass(ticks);
    Heal();
    return sent;
  }
  // Cuts the link between A and B, and returns an envelope for B on its way from A to C.
  Message CutAndIntercept() {
    drops_ = BetweenAAndB;
    Pass(kSwitch);
    At(kA).router->Send({{.type = MessageType::kVote, .to = kB, .from = kA}});
    return std::exchange(queue_, {}).at(0);
  }
  size_t Inject(const Message& envelope) {
    queue_.push_back(envelope);
    Deliver();
    return At(kB).TakeMessages().size();
  }

  testing::FakeClock clock_;
  std::deque<Message> queue_;
  std::function<bool(const Message&)> drops_ = [](const Message&) { return false; };
  std::chrono::milliseconds delay_{0};
  MessageType traffic_ = MessageType::kApp;
  uint64_t processes_ = 0;
  std::string result_;
  std::array<std::unique_ptr<Member>, 3> members_;
};

TEST_F(RouterTest, BypassesACutLinkUntilItIsSteady) {
  CallB(kVersionRoute);
  EXPECT_EQ(At(kA).wire.http_calls, 1);
  for (int flap = 0; flap < 3; ++flap) {
    drops_ = BetweenAAndB;
    Pass(kSwitch);
    EXPECT_TRUE(Reaches(kA, kB) && Reaches(kB, kA) && Reaches(kA, kB, MessageType::kApp));
    CallB(kVersionRoute);
    EXPECT_EQ(result_, "call done");
    EXPECT_NE(At(kA).router->ActiveSince(kB), kNever);
    Heal();
    Pass(2 * kElection);
    EXPECT_EQ(PathToB().via, kC);
  }
  EXPECT_EQ(At(kA).CountOf(kB, "connected"), 1u);
  EXPECT_EQ(MetricValue(At(kA).metrics, "mainstay_peer_links_bypassed"), 1);
  Pass(2 * kElection);
  EXPECT_EQ(MetricValue(At(kA).metrics, "mainstay_peer_links_bypassed"), 0);
}

TEST_F(RouterTest, OnlyAnIdleMemberSkipsPings) {
  const int busy = SentByAIn(2 * kElection);
  Rest();
  EXPECT_EQ(SentByAIn(2 * kElection), busy / 4);
  EXPECT_TRUE(PathToB().round_trip);
  ASSERT_TRUE(Reaches(kB, kA));
  EXPECT_EQ(SentByAIn(2 * kElection), busy / 4);
  ASSERT_TRUE(Reaches(kA, kB));
  EXPECT_EQ(SentByAIn(2 * kElection), busy);
}

TEST_F(RouterTest, RestingMembersBypassAFaultBeforeAnElection) {
  const auto one_way = +[](const Message& m) { return m.from == kA && m.to == kB; };
  for (const auto fault : {BetweenAAndB, AppendsToB, one_way}) {
    for (int phase = 0; phase < 4; ++phase) {
      Rest();
      Pass(phase);
      drops_ = fault;
      Pass(kElection - 1);
      EXPECT_TRUE(Reaches(kA, kB, MessageType::kApp)) << phase;
    }
  }
}

TEST_F(RouterTest, BypassesOnlyTheBrokenDirection) {
  drops_ = [](const Message& m) { return m.from == kA && m.to == kB; };
  Pass(kSwitch);
  EXPECT_TRUE(Reaches(kA, kB));
  EXPECT_EQ(At(kB).CountOf(kA, "connected"), 0u);
}

TEST_F(RouterTest, AMemberThatNobodyCanDialIsStillReached) {
  drops_ = [](const Message& m) {
    return (ChannelTakenBy(m) == Channel::kPosts ? m.to : m.from) == kB;
  };
  Pass(kSwitch);
  EXPECT_TRUE(Reaches(kB, kA) && Reaches(kB, kC));
  Pass(10 * kElection);
  CallB(kVersionRoute);
  EXPECT_EQ(result_, "call done");
  EXPECT_TRUE(At(kB).router->PathTo(kA).bypassed);
  EXPECT_EQ(At(kB).router->PathTo(kA).via, raft::kNoMember);
}

TEST_F(RouterTest, AStreamIsBypassedIfItIsSilentButNotIfItIsBusy) {
  drops_ = AppendsToB;
  for (int i = 0; i < 10 * kElection; ++i) {
    At(kB).wire.router->OnData(kA, Channel::kAppends, 100);
    Pass(1);
  }
  EXPECT_FALSE(PathToB().bypassed || PathToB().lossy || PathToB().unsteady);
  EXPECT_TRUE(PathToB().congested);
  Pass(3 * kElection);
  EXPECT_TRUE(Reaches(kA, kB, MessageType::kApp));
}

// A's uplink is full of its data for C, and its streams to B get nothing through.
TEST_F(RouterTest, AQueueOnAnyLinkDelaysDetours) {
  drops_ = [](const Message& m) {
    return m.from == kA && (m.to == kB || ChannelTakenBy(m) == Channel::kAppends);
  };
  for (int tick = 0; tick < 2 * kElection; ++tick) {
    At(kC).wire.router->OnData(kA, Channel::kAppends, 10'000);
    Pass(1);
  }
  EXPECT_TRUE(PathToB().congested && At(kB).wire.router->Congested(kA));
  EXPECT_EQ(At(kA).CountOf(kB, "unreachable"), 0u);
  drops_ = BetweenAAndB;
  Pass(3 * kElection);
  EXPECT_FALSE(PathToB().congested);
  EXPECT_TRUE(Reaches(kA, kB));
}

TEST_F(RouterTest, ABacklogAfterLossIsNoCongestion) {
  drops_ = AppendsToB;
  Pass(kSwitch);
  for (int tick = 0; tick < kElection; ++tick) {
    At(kB).wire.router->OnData(kA, Channel::kAppends, 10'000);
    Pass(1);
  }
  EXPECT_FALSE(PathToB().congested);
}

TEST_F(RouterTest, AStarvedMemberTellsTheOthersToWait) {
  At(kA).paused = true;
  Pass(3);
  At(kA).paused = false;
  Pass(2);
  EXPECT_TRUE(At(kB).router->PathTo(kA).congested && PathToB().congested);
  EXPECT_FALSE(At(kB).router->PathTo(kC).congested);
}

TEST_F(RouterTest, LongerRoundTripsDelayADetourAndThinOutThePings) {
  const int usual = SentByAIn(4 * kElection);
  delay_ = std::chrono::milliseconds(40);
  Pass(2 * kElection);
  EXPECT_EQ(SentByAIn(4 * kElection), usual / 4);
  EXPECT_FALSE(PathToB().congested) << "a distant leader must still hand over";
  drops_ = AppendsToB;
  Pass(2 * kElection);
  EXPECT_FALSE(Reaches(kA, kB, MessageType::kApp));
  Pass(3 * kElection);
  EXPECT_TRUE(Reaches(kA, kB, MessageType::kApp));
  Heal();
  Pass(120 * kElection);
  EXPECT_EQ(SentByAIn(4 * kElection), usual) << "the longer round trip has become the usual one";
}

TEST_F(RouterTest, TheFirstSlowRoundTripsHoldBackADetourUntilAQuickOne) {
  Pass(2 * kElection);
  delay_ = std::chrono::milliseconds(40);
  drops_ = AppendsToB;
  Pass(kSwitch);
  EXPECT_FALSE(Reaches(kA, kB, MessageType::kApp));
  delay_ = {};
  Pass(kSwitch);
  EXPECT_TRUE(Reaches(kA, kB, MessageType::kApp));
}

TEST_F(RouterTest, MuchDataBetweenTimelyPingsIsNoCongestion) {
  for (const bool resting : {false, true}) {
    for (int tick = 0; tick < kElection; ++tick) {
      At(kB).wire.router->OnData(kA, Channel::kAppends, 10'000'000);
      Pass(1);
    }
    EXPECT_FALSE(PathToB().congested) << resting;
    Rest();
  }
}

TEST_F(RouterTest, AReportTakesAnyPathAndOutlivesAnOutageButNotARollback) {
  At(kB).report = {{.unfit = true, .dials_all = true, .delay = std::chrono::hours(2)},
                   {.objection = "says no"}};
  drops_ = BetweenAAndB;
  Pass(kSwitch);
  const auto latest = [this] { return At(kA).router->ReportOf(kB); };
  EXPECT_TRUE(latest().recent && latest().report->fitness.unfit);
  EXPECT_TRUE(latest().report->fitness.dials_all);
  EXPECT_EQ(latest().report->fitness.delay, std::chrono::hours(1));
  At(kB).paused = true;
  Pass(4 * kElection);
  EXPECT_FALSE(latest().recent || latest().runs_etcd);
  EXPECT_EQ(latest().report.value().space.objection, "says no");
  At(kA).wire.router->OnEtcdStream(kB);
  EXPECT_TRUE(latest().runs_etcd && !latest().report);
}

TEST_F(RouterTest, DoesNotReturnToALinkThatPassesOnlySmallPackets) {
  CutAndIntercept();
  std::map<Channel, MonoTime> stuck_until;
  drops_ = [&](const Message& m) {
    if (BetweenAAndB(m) && m.payload.size() > 9000) {
      stuck_until[ChannelTakenBy(m)] = clock_.Now() + std::chrono::milliseconds(800);
    }
    return BetweenAAndB(m) && clock_.Now() < stuck_until[ChannelTakenBy(m)];
  };
  Pass(10 * kElection);
  EXPECT_EQ(At(kA).CountOf(kB, "connected"), 1u);
}

TEST_F(RouterTest, APauseCausesNoDetourAndLittleTraffic) {
  At(kB).paused = true;
  Pass(6 * kElection);
  EXPECT_FALSE(PathToB().round_trip);
  int to_c = 0;
  drops_ = [&to_c](const Message& m) {
    to_c += m.to == kC ? 1 : 0;
    return false;
  };
  Pass(kElection);
  EXPECT_EQ(to_c, 2 * kElection + 1);
  At(kB).paused = false;
  Pass(kElection);
  EXPECT_EQ(At(kA).CountOf(kB, "connected") + At(kB).CountOf(kA, "connected"), 0u);
  EXPECT_FALSE(PathToB().lossy);
}

TEST_F(RouterTest, ReturnsToTheStreamsForAPeerThatWasRolledBack) {
  CutAndIntercept();
  drops_ = [](const Message& m) { return IsEnvelope(m) && (m.from == kB || m.to == kB); };
  Pass(kElection + 1);
  EXPECT_TRUE(Reaches(kA, kB));
  EXPECT_EQ(At(kA).router->ActiveSince(kB), kNever);
  CallB(kLeaseRenewRoute);
  EXPECT_EQ(At(kA).wire.http_calls, 1);
}

TEST_F(RouterTest, ChecksTheLineageOfEachNewProcess) {
  drops_ = BetweenAAndB;
  for (const bool same : {true, false}) {
    Restart(kA);
    At(kA).lineage = same ? "first" : "second";
    Pass(2 * kElection);
    EXPECT_EQ(Reaches(kA, kB), same);
    EXPECT_EQ(At(kB).router->ActiveSince(kA) != kNever, same);
  }
}

TEST_F(RouterTest, ChecksTheOriginOfARelayedMessage) {
  const Message envelope = CutAndIntercept();
  ASSERT_EQ(Inject(envelope), 1u);
  Message forged = envelope;
  forged.payload =
      raft::EncodeMessage({.type = MessageType::kVote, .to = kB, .from = kC}).Flatten();
  EXPECT_EQ(Inject(forged), 0u);
  Message second_hop = envelope;
  second_hop.from = kB;
  EXPECT_EQ(Inject(second_hop), 0u);
  At(kB).router->SetMembers({{{kB, {}}, {kC, {}}}, {kA}});
  EXPECT_EQ(Inject(envelope), 0u);
  Restart(kB);
  Pass(kElection);
  EXPECT_TRUE(Reaches(kA, kB));
  EXPECT_EQ(Inject(envelope), 0u);
}

TEST_F(RouterTest, RepeatsALeaseRenewalOnTheDetour) {
  drops_ = BetweenAAndB;
  CallB(kLeaseRenewRoute);
  Pass(kSwitch + 1);
  EXPECT_EQ(result_, "call done");
  EXPECT_EQ(At(kA).wire.http_calls, 1);
}

TEST_F(RouterTest, ACallEndsAtItsDeadlineOrWithEitherProcess) {
  CutAndIntercept();
  At(kB).response = nullptr;
  CallB(kVersionRoute);
  Pass(3 * kElection);
  EXPECT_EQ(result_, "error");
  EXPECT_EQ(At(kB).CountOf(kA, "GET /version call"), 1u);
  CallB(kVersionRoute);
  Restart(kB);
  Pass(kElection);
  EXPECT_EQ(result_, "error");
  At(kB).response = nullptr;
  CallB(kVersionRoute);
  At(kA).router->Stop();
  EXPECT_EQ(result_, "error");
}

TEST_F(RouterTest, OneLatePingMakesALinkUnsteadyButNotLossy) {
  drops_ = AppendsToB;
  Pass(1);
  Heal();
  Pass(kElection);
  EXPECT_TRUE(At(kB).router->PathTo(kA).unsteady);
  EXPECT_FALSE(At(kB).router->PathTo(kA).lossy);
  Pass(3 * kElection);
  EXPECT_FALSE(At(kB).router->PathTo(kA).unsteady);
}

TEST_F(RouterTest, MeasuresTheRoundTripAndRepeatedDelays) {
  delay_ = std::chrono::milliseconds(30);
  Pass(kElection);
  EXPECT_EQ(PathToB().round_trip, 2 * delay_);
  Pass(120 * kElection);  // The longer round trip becomes the usual one.
  for (int i = 0; i < 4; ++i) {
    EXPECT_FALSE(PathToB().lossy);
    drops_ = AppendsToB;
    Pass(2);
    Heal();
    Pass(5);
  }
  EXPECT_TRUE(PathToB().lossy);
  Pass(6 * kElection);
  EXPECT_FALSE(PathToB().lossy);
}

}  // namespace
}  // namespace mainstay::transport
