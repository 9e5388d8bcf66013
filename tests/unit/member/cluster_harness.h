// Members of one cluster stepped by hand on one clock, with links in memory: any of them can stop,
// freeze, be cut off and start again.
#pragma once

#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "member/server/member.h"
#include "store/backend/backend.h"
#include "tests/support/manual_executor.h"
#include "tests/support/memory_network.h"
#include "tests/unit/member/harness.h"
#include "tests/unit/member/memory_log.h"

namespace mainstay::server {

struct Node {
  Options options;
  SeededRandom random{1};
  testing::ManualExecutor executor;
  testing::ManualPool pool;
  std::unique_ptr<MetricRegistry> metrics;
  LogDisk disk;
  std::unique_ptr<backend::MemoryBackend> next_backend;
  backend::MemoryBackend* backend = nullptr;
  std::unique_ptr<transport::Peers> peers;
  Status fatal;
  int sent_away = 0;  // how often clients were told to go elsewhere
  bool frozen = false;
  std::unique_ptr<Server> server;
  MemberId id;
};

class ClusterTest : public ::testing::Test {
 protected:
  void SetUp() override {
    root_ = ::testing::TempDir() + "/mainstay_cluster_test_" +
            ::testing::UnitTest::GetInstance()->current_test_info()->name() + "_" +
            std::to_string(::getpid());
    ASSERT_TRUE(PosixFileSystem().RemoveTree(root_).ok());
  }
  void TearDown() override {
    for (auto& [name, node] : nodes_) {
      if (node->server != nullptr) {
        node->server->Stop();
        node->server.reset();
      }
    }
    EXPECT_TRUE(PosixFileSystem().RemoveTree(root_).ok());
  }

  static std::string PeerUrl(int i) { return "http://127.0.0.1:" + std::to_string(2380 + i); }
  static std::string NameOf(int i) { return "m" + std::to_string(i); }

  // Members 1 to `count`, started together.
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
  Node& NewNode(int i) {
    auto node = std::make_unique<Node>();
    node->options.name = NameOf(i);
    node->options.data_dir = root_ + "/" + NameOf(i);
    node->options.advertise_client_urls = {"http://127.0.0.1:" + std::to_string(12380 + i)};
    node->options.learners_max = learners_max_;
    node->random = SeededRandom(static_cast<uint64_t>(i));
    return *(nodes_[i] = std::move(node));
  }
  // One that was added to the running cluster: it has the beginning of the log and gets the rest.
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
  // Opens and starts member i; its status if that fails.
  Status TryOpen(int i) {
    Node& node = *nodes_.at(i);
    node.metrics = std::make_unique<MetricRegistry>();
    node.peers = network_.NewPeers();
    node.fatal = absl::OkStatus();
    Environment env{clock_,
                    PosixFileSystem(),
                    node.random,
                    node.executor,
                    node.pool,
                    node.pool,
                    *node.metrics,
                    [&node](const std::string& dir) -> StatusOr<std::unique_ptr<backend::Backend>> {
                      MS_RETURN_IF_ERROR(PosixFileSystem().MakeDirs(dir));
                      auto made = node.next_backend ? std::move(node.next_backend)
                                                    : backend::NewMemoryBackend();
                      node.backend = made.get();
                      return made;
                    },
                    node.peers.get()};
    StatusOr<std::unique_ptr<Server>> opened = OpenWithLog(
        node.options, env,
        [&node](const std::string& dir, std::optional<LogIdentity> create,
                raft::EntryId) -> StatusOr<RecoveredLog> {
          if (create) {
            MS_RETURN_IF_ERROR(WriteFileAtomically(PosixFileSystem(), dir + "/0-0.wal", "x"));
            node.disk.written.identity = *create;
          }
          RecoveredLog out;
          out.log = std::make_unique<MemoryLog>(node.disk);
          out.identity = *node.disk.written.identity;
          out.hard_state = node.disk.written.state;
          out.compacted = node.disk.written.compacted;
          out.entries = node.disk.written.entries;
          return out;
        });
    MS_RETURN_IF_ERROR(opened.status());
    node.server = *std::move(opened);
    node.server->OnFatal([&node](const Status& status) { node.fatal = status; });
    node.server->OnNotServing([&node] { ++node.sent_away; });
    node.id = node.server->Header().member_id;
    node.server->Start();
    return absl::OkStatus();
  }
  void Open(int i) {
    const Status status = TryOpen(i);
    ASSERT_TRUE(status.ok()) << status;
  }
  // In order: nothing is lost.
  void Stop(int i) {
    Node& node = *nodes_.at(i);
    node.server->Stop();
    node.next_backend = node.backend->AfterCrash();
    node.server.reset();
    node.peers.reset();
  }

  // SIGSTOP and SIGCONT.
  void Freeze(int i) {
    nodes_.at(i)->frozen = true;
    network_.Freeze(nodes_.at(i)->id);
  }
  void Thaw(int i) {
    nodes_.at(i)->frozen = false;
    network_.Thaw(nodes_.at(i)->id);
  }

  // Everything that can happen at this moment.
  void Run() {
    for (int round = 0; round < 100000; ++round) {
      bool any = network_.Step();
      for (auto& [i, node] : nodes_) {
        if (node->server != nullptr && !node->frozen) {
          any = node->executor.RunRound() || any;
          any = node->pool.Run() || any;
        }
      }
      if (!any) {
        return;
      }
    }
    FAIL() << "the cluster never came to rest";
  }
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
  // Lets time pass until `done`, at most `span`; whether it came to that.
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
  // The member that leads and is believed to by a majority; 0 if there is none.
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
  // Some member that does not lead.
  int Follower() {
    for (auto& [i, node] : nodes_) {
      if (node->server != nullptr && !node->frozen && !node->server->GetHealth().is_leader) {
        return i;
      }
    }
    return 0;
  }
  bool AllReady() {
    return std::all_of(nodes_.begin(), nodes_.end(), [](const auto& node) {
      return node.second->server == nullptr || node.second->server->ready();
    });
  }

  // ---- requests: begun at a member, answered later into sink_.
  uint64_t Propose(int i, RequestKind kind, const std::string& bytes) {
    const uint64_t call = next_call_++;
    Proposal proposal;
    proposal.kind = kind;
    proposal.request = Buffer::Copy(bytes);
    proposal.responder = {&sink_, call};
    At(i).Propose({&proposal, 1});
    return call;
  }
  uint64_t StartPut(int i, std::string key, std::string value, int64_t lease = 0) {
    etcdserverpb::PutRequest put;
    put.set_key(std::move(key));
    put.set_value(std::move(value));
    put.set_lease(lease);
    return Propose(i, RequestKind::kPut, put.SerializeAsString());
  }
  template <class Ask>
  uint64_t Begin(Ask ask) {
    const uint64_t call = next_call_++;
    ask(Responder(&sink_, call));
    return call;
  }
  bool Answered(uint64_t call) { return sink_.replies.contains(call); }
  // The answer, which comes within `span`.
  Reply Await(uint64_t call, std::chrono::nanoseconds span = std::chrono::seconds(10)) {
    EXPECT_TRUE(PassUntil(span, [&] { return Answered(call); })) << "no answer to call " << call;
    Reply reply = std::move(sink_.replies[call]);
    sink_.replies.erase(call);
    return reply;
  }
  Reply Put(int i, std::string key, std::string value, int64_t lease = 0) {
    return Await(StartPut(i, std::move(key), std::move(value), lease));
  }
  Reply Grant(int i, int64_t ttl, int64_t id) {
    etcdserverpb::LeaseGrantRequest request;
    request.set_ttl(ttl);
    request.set_id(id);
    return Await(Propose(i, RequestKind::kLeaseGrant, request.SerializeAsString()));
  }
  uint64_t StartRenew(int i, int64_t id) {
    return Begin([&](Responder to) { At(i).LeaseRenew(LeaseId(id), std::move(to)); });
  }
  Reply Change(int i, MemberChange change) {
    return Await(
        Begin([&](Responder to) { At(i).ChangeMembers(std::move(change), std::move(to)); }));
  }
  std::string Get(int i, const std::string& key) {
    const mvcc::ReadView view = At(i).View();
    StatusOr<Buffer> record = view.Get(key, view.revision());
    EXPECT_TRUE(record.ok()) << record.status();
    mvcc::Record decoded;
    if (record->empty()) {
      return "<none>";
    }
    EXPECT_TRUE(mvcc::DecodeRecord(record->view(), &decoded));
    return std::string(decoded.value);
  }

  std::string root_;
  int learners_max_ = 1;
  testing::FakeClock clock_;
  testing::MemoryNetwork network_{clock_};
  TestSink sink_;
  uint64_t next_call_ = 1;
  std::map<int, std::unique_ptr<Node>> nodes_;
};

}  // namespace mainstay::server
