// ClusterTest is the fixture for tests of several members. The members run on the test's thread,
// share a fake clock, and use in-memory WALs, backends and network links. A test can stop, freeze,
// isolate and restart any member. Members are numbered from 1.
#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "member/server/components.h"
#include "store/backend/backend.h"
#include "tests/support/memory_network.h"
#include "tests/support/test_dir.h"
#include "tests/unit/member/harness.h"

namespace mainstay::member {

// One member of the cluster and the fakes that it runs on.
struct Node : MemoryMember {
  ~Node() { Stop(); }

  std::unique_ptr<transport::Peers> peers;
  int drain_count = 0;  // Number of times the member told its clients to reconnect elsewhere.
  bool frozen = false;
  MemberId id;
};

class ClusterTest : public ::testing::Test {
 protected:
  void TearDown() override {
    for (auto& [name, node] : nodes_) {
      node->Stop();
    }
    EXPECT_TRUE(PosixFileSystem().RemoveTree(root_).ok());
  }

  static std::string PeerUrl(int i) { return "http://127.0.0.1:" + std::to_string(2380 + i); }
  static std::string NameOf(int i) { return "m" + std::to_string(i); }

  // Starts a new cluster with the members 1 to `count`.
  void StartCluster(int count) {
    std::vector<InitialMember> initial;
    for (int i = 1; i <= count; ++i) {
      initial.push_back({NameOf(i), {PeerUrl(i)}});
    }
    for (int i = 1; i <= count; ++i) {
      NewNode(i).options.initial_cluster = initial;
      Open(i);
    }
  }
  // Like StartCluster(), but also waits until there is a leader and all members are ready.
  void StartReadyCluster(int count) {
    StartCluster(count);
    ASSERT_TRUE(PassUntil(std::chrono::seconds(5), [&] { return Leader() != 0 && AllReady(); }));
  }
  // Creates the options and fakes for member i without starting it.
  Node& NewNode(int i) {
    auto node = std::make_unique<Node>();
    node->options.name = NameOf(i);
    node->options.data_dir = root_ + "/" + NameOf(i);
    node->options.advertise_client_urls = {"http://127.0.0.1:" + std::to_string(12380 + i)};
    node->options.learners_max = learners_max_;
    node->random = SeededRandom(static_cast<uint64_t>(i));
    return *(nodes_[i] = std::move(node));
  }
  // Starts member i, which was added to the running cluster with the ID `id`. Its WAL initially
  // holds only the cluster's first entry, and the leader replicates the rest.
  void Join(int i, MemberId id) {
    Node& node = NewNode(i);
    const LogDisk::Content& other = nodes_.begin()->second->disk.written;
    node.disk.written.identity = LogIdentity{id, other.identity->cluster};
    node.disk.written.entries = {other.entries.front()};
    node.disk.written.state = {Term(1), raft::kNoMember, Index(1)};
    node.disk.synced = node.disk.written;
    ASSERT_TRUE(PosixFileSystem().MakeDirs(node.options.data_dir + "/member/wal").ok());
    ASSERT_TRUE(PosixFileSystem().MakeDirs(node.options.data_dir + "/member/store").ok());
    ASSERT_TRUE(
        WriteFileAtomically(PosixFileSystem(), node.options.data_dir + "/member/wal/0-0.wal", "x")
            .ok());
    Open(i);
  }
  // Opens and starts member i. Returns the error if opening fails.
  Status TryOpen(int i) {
    Node& node = *nodes_.at(i);
    node.peers = network_.NewPeers();
    MS_RETURN_IF_ERROR(node.Open(clock_, PosixFileSystem(), *node.peers));
    node.server->OnNotServing([&node] { ++node.drain_count; });
    node.id = node.server->Header().member_id;
    before_start_(*node.server);
    node.server->Start();
    return absl::OkStatus();
  }
  // Opens and starts member i, and fails the test on an error.
  void Open(int i) { ASSERT_EQ(TryOpen(i), Status()); }
  // Shuts member i down gracefully, so that it loses no data.
  void Stop(int i) {
    Node& node = *nodes_.at(i);
    node.StopAndKeepData();
    node.peers.reset();
  }

  // Freeze() and Thaw() pause and resume member i, like SIGSTOP and SIGCONT.
  void Freeze(int i) {
    nodes_.at(i)->frozen = true;
    network_.Freeze(nodes_.at(i)->id);
  }
  void Thaw(int i) {
    nodes_.at(i)->frozen = false;
    network_.Thaw(nodes_.at(i)->id);
  }

  // Runs all members and the network until they are idle, without advancing the clock.
  void Run() {
    for (int round = 0; round < 100000; ++round) {
      bool any = network_.Step();
      for (auto& [i, node] : nodes_) {
        if (node->server != nullptr && !node->frozen) {
          any = node->Step() || any;
        }
      }
      if (!any) {
        return;
      }
    }
    FAIL() << "the cluster never became idle";
  }
  // Advances the clock by `span`, and runs the members whenever one of their timers expires.
  void Pass(std::chrono::nanoseconds span) {
    const MonoTime end = clock_.Now() + span;
    Run();
    while (clock_.Now() < end) {
      MonoTime next = std::min(end, network_.NextWake());
      for (auto& [i, node] : nodes_) {
        if (node->server != nullptr && !node->frozen) {
          next = std::min(next, node->executor.NextWake());
        }
      }
      clock_.Advance(
          std::max<std::chrono::nanoseconds>(next - clock_.Now(), std::chrono::milliseconds(1)));
      Run();
    }
  }
  // Advances the clock until `done()` is true, but by at most `span`. Returns the final `done()`.
  template <class Done>
  bool PassUntil(std::chrono::nanoseconds span, Done done) {
    const MonoTime end = clock_.Now() + span;
    Run();
    while (!done() && clock_.Now() < end) {
      Pass(std::chrono::milliseconds(10));
    }
    return done();
  }

  Server& At(int i) { return *nodes_.at(i)->server; }
  MemberId IdOf(int i) { return nodes_.at(i)->id; }
  // Returns the number of the leader that a majority recognizes, or 0 if there is no such leader.
  int Leader() {
    for (auto& [i, node] : nodes_) {
      if (node->server == nullptr || node->frozen || !node->server->GetHealth().is_leader) {
        continue;
      }
      size_t followers = 0;
      for (auto& [j, other] : nodes_) {
        followers += other->server != nullptr && !other->frozen &&
                     other->server->GetStatus().leader == node->id;
      }
      if (followers > node->server->Members()->Voters().size() / 2) {
        return i;
      }
    }
    return 0;
  }
  // Returns the number of a running member that is not the leader, or 0 if there is none.
  int Follower() {
    for (auto& [i, node] : nodes_) {
      if (node->server != nullptr && !node->frozen && !node->server->GetHealth().is_leader) {
        return i;
      }
    }
    return 0;
  }
  // Returns true if every member that is not stopped is ready to serve.
  bool AllReady() {
    return std::all_of(nodes_.begin(), nodes_.end(), [](const auto& node) {
      return node.second->server == nullptr || node.second->server->ready();
    });
  }

  // ---- Requests
  //
  // Submits a request to member i and returns a call number. Pass that number to Await() to get the
  // reply.
  uint64_t Propose(int i, RequestKind kind, const std::string& bytes) {
    const uint64_t call = next_call_++;
    Proposal proposal;
    proposal.kind = kind;
    proposal.request = Buffer::Copy(bytes);
    proposal.responder = {&sink_, call};
    At(i).Propose({&proposal, 1});
    return call;
  }
  uint64_t StartPut(int i, std::string_view key, std::string_view value, int64_t lease = 0) {
    return Propose(i, RequestKind::kPut, PutBytes(key, value, lease));
  }
  // Calls `start` with a Responder for a new call, and returns the call number.
  template <class StartRequest>
  uint64_t Begin(StartRequest start) {
    const uint64_t call = next_call_++;
    start(Responder(&sink_, call));
    return call;
  }
  bool HasReply(uint64_t call) { return sink_.replies.contains(call); }
  // Advances the clock until `call` has a reply, and returns the reply. Fails the test if that
  // takes longer than `span`.
  Reply Await(uint64_t call, std::chrono::nanoseconds span = std::chrono::seconds(10)) {
    EXPECT_TRUE(PassUntil(span, [&] { return HasReply(call); })) << "no reply to call " << call;
    Reply reply = std::move(sink_.replies[call]);
    sink_.replies.erase(call);
    return reply;
  }
  Reply Put(int i, std::string_view key, std::string_view value, int64_t lease = 0) {
    return Await(StartPut(i, key, value, lease));
  }
  Reply Grant(int i, int64_t ttl, int64_t id) {
    return Await(Propose(i, RequestKind::kLeaseGrant, GrantBytes(id, ttl)));
  }
  uint64_t StartRenew(int i, int64_t id) {
    return Begin([&](Responder to) { At(i).LeaseRenew(LeaseId(id), std::move(to)); });
  }
  Reply Change(int i, MemberChange change) {
    return Await(
        Begin([&](Responder to) { At(i).ChangeMembers(std::move(change), std::move(to)); }));
  }
  // Reads `key` directly from the store of member i. Returns "<none>" if the key does not exist.
  std::string Get(int i, const std::string& key) {
    const mvcc::ReadView view = At(i).View();
    return ValueAt(view, key, view.revision());
  }

  testing::TestDir test_dir_;
  const std::string root_ = test_dir_.path() + "/cluster";
  int learners_max_ = 1;
  std::function<void(Server&)> before_start_ = [](Server&) {};
  testing::FakeClock clock_;
  testing::MemoryNetwork network_{clock_};
  TestSink sink_;
  uint64_t next_call_ = 1;
  std::map<int, std::unique_ptr<Node>> nodes_;
};

}  // namespace mainstay::member
