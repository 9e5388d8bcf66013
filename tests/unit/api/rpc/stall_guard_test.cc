// Tests what the clients of a stalled follower see. The real handlers run on a fake clock.
#include "api/rpc/stall_guard.h"

#include <gtest/gtest.h>

#include <chrono>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "api/etcd/methods.h"
#include "api/rpc/errors.h"
#include "api/rpc/services.h"
#include "tests/unit/member/cluster_harness.h"

namespace mainstay::api {
namespace {

using namespace std::chrono_literals;

enum Client { kGo, kGoRequiringLeader, kGoWithToken, kPython };
constexpr char kWaits[] = "(waits)", kAway[] = "there is no connection available";
constexpr char kTimedOut[] = "etcdserver: request timed out";
constexpr char kKey[] = "\x0a\x01k", kSerializable[] = "\x0a\x01k\x38\x01";

class TestCall : public Call {
 public:
  using Call::Call;
  std::optional<std::string_view> Metadata(std::string_view key) const override {
    const bool has = key == "hasleader" ? sender == kGoRequiringLeader
                     : key == "token"   ? sender == kGoWithToken
                                        : key == "client-api-version" && sender != kPython;
    return has ? std::optional<std::string_view>("true") : std::nullopt;
  }
  std::string_view client_address() const override { return "10.0.0.1:1"; }
  std::optional<std::string_view> certificate_name() const override { return std::nullopt; }
  void SetInputPaused(bool) override {}

  Client sender = kGo;
  std::string error = kWaits;

 private:
  void DoSend(BufferChain) override {}
  void DoSendBegin(uint64_t) override {}
  void DoSendPart(BufferChain) override {}
  void DoFinish(const GrpcStatus& status) override { error = status.message; }
  void DoFinishUnread(const GrpcStatus& status) override { DoFinish(status); }
};

class StallGuardTest : public member::ClusterTest, public LoopHost {
 protected:
  using Work = absl::AnyInvocable<void()>;
  void Post(Work work) override { After(0s, std::move(work)); }
  void PostShort(Work work) override { Post(std::move(work)); }
  uint64_t After(std::chrono::nanoseconds delay, Work work) override {
    timers_.emplace(std::pair(clock_.Now() + delay, ++last_timer_), std::move(work));
    return last_timer_;
  }
  void Cancel(uint64_t timer) override {
    std::erase_if(timers_, [timer](const auto& one) { return one.first.second == timer; });
  }
  MonoTime woke_at() const override { return clock_.Now(); }

  // Starts a cluster whose member 1 has the services, and is a follower unless it is alone.
  void Start(int members) {
    before_start_ = [this](member::Server& member) {
      if (!services_) {
        services_.emplace(Services::Params{{}, member, clock_, pool_, pool_, pool_, metrics_, {}});
      }
    };
    StartCluster(members);
    RegisterEtcdServices(services_->methods());
    loop_.emplace(*services_, *this);
    ASSERT_TRUE(PassUntil(5s, [&] { return Leader() != 0 && AllReady(); }));
    if (members > 1 && Leader() == 1) {
      Await(Begin([&](member::Responder to) { At(1).MoveLeader(IdOf(2), std::move(to)); }));
    }
  }
  void TearDown() override {
    for (const auto& call : calls_) {
      call->Gone(Code::kCancelled);
    }
    Wait(10ms);
    ClusterTest::TearDown();
    timers_.clear();
  }
  void Wait(std::chrono::milliseconds span) {
    for (; span > 0ms; span -= 10ms) {
      loop_->OnBatchEnd();
      Pass(10ms);
      while (!timers_.empty() && timers_.begin()->first.first <= clock_.Now()) {
        timers_.extract(timers_.begin()).mapped()();
      }
    }
  }
  // Begins a call, and returns its error text, which changes when the call ends.
  const std::string& Send(Client client, const std::string& method, const char* request = nullptr) {
    const auto call = calls_.emplace_back(std::make_shared<TestCall>(
        *loop_, *services_->methods().Find("/etcdserverpb." + method), peer_));
    call->sender = client;
    services_->Begin(call);
    if (request != nullptr) {
      call->Incoming(Buffer::Copy(request));
    }
    return call->error;
  }

  testing::ManualPool pool_;
  MetricRegistry metrics_;
  std::optional<Services> services_;
  std::optional<Loop> loop_;
  const net::Peer peer_{.address = "10.0.0.1:1", .common_name = ""};
  std::vector<std::shared_ptr<TestCall>> calls_;
  std::map<std::pair<MonoTime, uint64_t>, Work> timers_;
  uint64_t last_timer_ = 0;
};

TEST_F(StallGuardTest, AHungApplierSendsAwayEverythingButProposedWrites) {
  Start(3);
  nodes_.at(1)->executor.Hang("apply");
  const std::string& write = Send(kGo, "KV/Put", kKey);
  const std::string& read = Send(kGo, "KV/Range", kKey);
  const std::string& watch = Send(kGoRequiringLeader, "Watch/Watch");
  const std::string& keep_alive = Send(kGo, "Lease/LeaseKeepAlive");
  const std::string& logged_in = Send(kGoWithToken, "Lease/LeaseKeepAlive");
  const std::string& python_read = Send(kPython, "KV/Range", kKey);
  const std::string& python_watch = Send(kPython, "Watch/Watch");
  Wait(2s);
  EXPECT_EQ(watch, kWaits);
  Wait(1s);
  EXPECT_EQ(read, kAway);
  EXPECT_EQ(watch, kAway);
  EXPECT_EQ(keep_alive, kAway);
  EXPECT_EQ(logged_in, kWaits);
  EXPECT_EQ(python_read, kWaits);
  EXPECT_EQ(Send(kGo, "KV/Range", kSerializable), "");
  EXPECT_EQ(Send(kGo, "Maintenance/Status", ""), "");
  Wait(5s);
  EXPECT_EQ(write, kTimedOut);
  EXPECT_EQ(python_read, kTimedOut);
  EXPECT_EQ(python_watch, kWaits);
  EXPECT_EQ(Send(kGoRequiringLeader, "Watch/Watch"), ErrorText(Error::kNoLeader));
}

TEST_F(StallGuardTest, AClientThatInsistsIsAdmittedUnlessTheMemberIsBlocked) {
  Start(3);
  nodes_.at(1)->executor.Hang("apply");
  Put(2, "other", "");
  const auto insist = [this]() -> const std::string& {
    for (int i = 0; i < 8; ++i) {
      EXPECT_EQ(Send(kGo, "KV/Put", kKey), kAway);
    }
    return Send(kGo, "KV/Put", kKey);
  };
  Wait(1500ms);
  const std::string& admitted = insist();
  Wait(1500ms);
  const std::string& paused = insist();
  Wait(60ms);
  EXPECT_EQ(paused, kWaits);
  nodes_.at(1)->executor.Hang("");
  Wait(1s);
  EXPECT_EQ(paused, kAway);
  EXPECT_EQ(admitted, "");
  EXPECT_EQ(At(2).View().revision(), 3) << "no refused write may be applied";
}

TEST_F(StallGuardTest, ASuspectMemberStopsRefusingAConnectionThatKeepsInsisting) {
  Start(3);
  nodes_.at(1)->executor.Hang("apply");
  Put(2, "other", "");
  Wait(1500ms);
  int refusals = 0;
  for (int i = 0; i < 100; ++i) {
    refusals += Send(kGo, "KV/Put", kKey) == kAway ? 1 : 0;
  }
  EXPECT_EQ(refusals, 3 * 8);
}

TEST_F(StallGuardTest, ClientsThatDoNotRetryWaitForALeader) {
  Start(3);
  const std::string& watch = Send(kGoRequiringLeader, "Watch/Watch");
  network_.Isolate(IdOf(1));
  Wait(4s);
  EXPECT_EQ(watch, ErrorText(Error::kNoLeader));
  EXPECT_EQ(Send(kGoRequiringLeader, "KV/Put", kKey), ErrorText(Error::kNoLeader));
  const std::string& write = Send(kPython, "KV/Put", kKey);
  const std::string& read = Send(kPython, "KV/Range", kSerializable);
  const std::string& linearizable = Send(kPython, "KV/Range", "\x0a\x01x");
  Wait(5s);
  network_.Heal();
  Wait(1s);
  EXPECT_EQ(write + read + linearizable, "");
}

TEST_F(StallGuardTest, TheOnlyMemberSendsNobodyAway) {
  Start(1);
  nodes_.at(1)->executor.Hang("wal");
  Send(kGo, "KV/Put", kKey);
  const std::string& watch = Send(kGoRequiringLeader, "Watch/Watch");
  Wait(9s);
  EXPECT_EQ(watch, kWaits);
  const std::string& write = Send(kGo, "KV/Put", kKey);
  nodes_.at(1)->executor.Hang("");
  Wait(1s);
  EXPECT_EQ(write, "");
}

}  // namespace
}  // namespace mainstay::api
