// MemberRig runs one real member for a fuzzer: on one thread, with a fake clock and a simulated disk.
// The WAL and the value log are those of production. Only RocksDB is replaced (see FileBackend).
//
// The rig plays the other members. While they are "helpful", they vote for the member, accept all of
// its entries, and respond to each call as the member itself would.
#pragma once

#include <chrono>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "api/admin/service.h"
#include "member/server/server.h"
#include "member/transport/peers.h"
#include "tests/fuzz/input.h"
#include "tests/harness/cpp/stepped_member.h"
#include "tests/sim/disk.h"

namespace mainstay::fuzzing {

// Returns the options for the first of `members` members. The input selects features and limits. The
// limits are so low that a few requests reach them.
member::Options MemberOptions(int members, Input& in);

// The member's transport. It keeps what the member sends until the rig or the fuzzer takes it.
class PlayedPeers : public transport::Peers {
 public:
  struct OpenCall {
    MemberId to;
    transport::Call call;
    MonoTime deadline;
    transport::CallDone done;
  };

  explicit PlayedPeers(const Clock& clock) : clock_(clock) {}
  void Start(transport::Host& to, ClusterId, MemberId, transport::Members) override { host = &to; }
  void Stop() override;
  void SetMembers(transport::Members) override {}
  void Send(std::vector<raft::Message> messages) override;
  void SendSnapshot(raft::Message message, transport::SnapshotSource) override { Send({message}); }
  void SendCall(MemberId to,
                transport::Call call,
                std::chrono::nanoseconds timeout,
                transport::CallDone done) override;
  MonoTime ActiveSince(MemberId) const override { return {}; }

  // Responds to all messages and calls if the peers are helpful. Otherwise drops the messages, and
  // fails the calls that have timed out. Returns true if the member was told anything.
  bool Step();

  bool helpful = true;
  transport::Host* host = nullptr;  // Null while the member is stopped.
  std::deque<OpenCall> calls;

 private:
  void Acknowledge(const raft::Message& message);

  const Clock& clock_;
  std::vector<raft::Message> messages_;
};

class MemberRig {
 public:
  // A real rig has RocksDB on the real disk, and the default limits of the API.
  enum class Kind : uint8_t { kSimulated, kReal };
  // Starts the member on an empty disk. It becomes ready only as time passes.
  explicit MemberRig(member::Options options, Kind of_kind = Kind::kSimulated);
  ~MemberRig() {
    Stop();
    member_.server.reset();
  }

  // Opens and starts the stopped member. Returns the error of opening it.
  Status Start();
  // Stops the member gracefully, unless it is stopped already. server() stays valid until Start().
  void Stop();
  // Cuts the power, which stops the member and loses the unsynced data that `survival` selects.
  void CutPower(sim::Survival survival);
  // Runs each task once, and all pool jobs. Returns true if there was any work.
  bool Step();
  // Runs the member until it is idle, without advancing the clock.
  void Settle();
  // Lets time pass until the member is ready and leads the cluster. Aborts if that does not happen.
  void AwaitLeadership();

  member::Server& server() { return *member_.server; }
  api::Services& services() { return *services_; }
  api::admin::Service& admin() { return *admin_; }
  testing::ManualPool& pool() { return member_.pool; }
  MetricRegistry& metrics() { return *member_.metrics; }
  // Returns the error with which the member has asked to be stopped, or OK.
  const Status& fatal() const { return member_.fatal; }

  testing::FakeClock clock;
  PlayedPeers peers{clock};
  // The response to each GET request that the member sends to a peer URL, or nullopt for an error.
  std::optional<member::PeerDocument> peer_document;
  // Called after each step, with the thread that would have run it in production.
  enum class Thread : uint8_t { kEventLoop, kApplier, kOther };
  std::function<void(Thread)> after_step = [](Thread) {};
  const Kind kind;

 private:
  sim::Disk disk_;
  testing::SteppedMember member_;
  std::optional<api::Services> services_;
  std::optional<api::admin::Service> admin_;
};

}  // namespace mainstay::fuzzing
