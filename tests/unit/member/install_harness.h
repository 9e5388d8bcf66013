// DiskClusterTest is the fixture for tests of snapshot transfer and store repair. It runs three
// members on the test's thread. Each member uses the real WAL and data directory code on a
// simulated disk. The network delivers a message without delay or drops it. Members are numbered
// from 0.
#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "member/server/components.h"
#include "member/transport/peers.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "store/lease/lessor.h"
#include "tests/harness/cpp/stepped_member.h"
#include "tests/sim/disk.h"
#include "tests/support/file_backend.h"
#include "tests/support/request_bytes.h"

namespace mainstay::member {

// An in-memory network that carries Raft messages, peer calls and snapshots. Nothing is delivered
// until the test calls Run().
class TestNet {
 public:
  // The transport of one member.
  class Links : public transport::Peers {
   public:
    explicit Links(TestNet& net) : net_(net) {}
    ~Links() override { Stop(); }
    void Start(transport::Host& host,
               ClusterId,
               MemberId self,
               transport::Members members) override {
      host_ = &host;
      self_ = self;
      members_ = std::move(members);
      net_.links_[self] = this;
    }
    void Stop() override {
      if (host_ != nullptr) {
        net_.links_.erase(self_);
        host_ = nullptr;
        net_.DropCallsOf(self_);
        net_.DropTransfersOf(self_);
      }
    }
    void SetMembers(transport::Members members) override { members_ = std::move(members); }
    void Send(std::vector<raft::Message> messages) override {
      for (raft::Message& message : messages) {
        net_.queue_.push_back({self_, std::move(message)});
      }
    }
    void SendSnapshot(raft::Message message, transport::SnapshotSource source) override {
      const auto format =
          source.segments != nullptr ? net_.snapshot_format : transport::SnapshotFormat::kDatabase;
      const bool segments = format == transport::SnapshotFormat::kSegments;
      net_.formats.push_back(format);
      net_.transfers_.push_back({self_, std::move(message), format,
                                 std::move(segments ? source.segments : source.database)});
    }
    void SendCall(MemberId to,
                  transport::Call call,
                  std::chrono::nanoseconds,
                  transport::CallDone done) override {
      net_.calls_[net_.next_call_++] = {self_, to, std::move(call), std::move(done)};
    }
    MonoTime ActiveSince(MemberId peer) const override {
      return peer != self_ && net_.Up(self_, peer) ? MonoTime{0} : kNever;
    }
    transport::Host& host() { return *host_; }
    const transport::Members& members() const { return members_; }

   private:
    friend class TestNet;
    TestNet& net_;
    transport::Host* host_ = nullptr;
    MemberId self_;
    transport::Members members_;
  };

  // Returns true if both members are running and neither is cut off.
  bool Up(MemberId a, MemberId b) const {
    return links_.contains(a) && links_.contains(b) && !cut_.contains(a) && !cut_.contains(b);
  }
  // Cut() disconnects `member` from all other members until Heal() is called.
  void Cut(MemberId member) { cut_.insert(member); }
  void Heal() { cut_.clear(); }
  // The members that respond to peer calls. Calls to all other members fail.
  std::set<MemberId> responding;
  // If true, a request for a store gets the response that etcd gives.
  bool lacks_store_route = false;
  // Returns the number of snapshots that were transferred completely.
  int snapshots() const { return snapshots_; }
  // While this is true, all snapshot transfers are paused.
  bool pause_snapshots = false;
  // The format in which snapshots are sent, if the sender offers it.
  transport::SnapshotFormat snapshot_format = transport::SnapshotFormat::kSegments;
  std::vector<transport::SnapshotFormat> formats;  // Those of all transfers so far.
  // Called at the start of each snapshot transfer.
  std::function<void(MemberId to)> on_snapshot;
  // Called with each chunk of a snapshot. The callback may modify the chunk.
  std::function<void(std::string* chunk)> on_chunk;
  // The member whose outgoing snapshots hang without failing, if any.
  MemberId silent;
  // If this predicate returns true for a Raft message, the message is dropped.
  std::function<bool(const raft::Message&)> lose;

  // Delivers the queued calls and messages, and one chunk of each snapshot. Returns true if it did
  // any work.
  bool Run() {
    bool any = RunCalls();
    for (; !queue_.empty(); any = true) {
      Envelope envelope = std::move(queue_.front());
      queue_.pop_front();
      Deliver(std::move(envelope));
    }
    transfers_.remove_if([&](Transfer& transfer) {
      if (pause_snapshots || transfer.from == silent || !transfer.result->has_value()) {
        return false;
      }
      any = true;
      return !Advance(transfer);
    });
    return any;
  }

 private:
  struct OpenCall {
    MemberId from;
    MemberId to;
    transport::Call call;
    transport::CallDone done;
    bool delivered = false;
  };
  void Settle(uint64_t number, StatusOr<transport::CallResponse> result) {
    if (auto open = calls_.extract(number)) {
      open.mapped().done(std::move(result));
    }
  }
  void DropCallsOf(MemberId from) {
    std::vector<uint64_t> own;
    for (const auto& [number, call] : calls_) {
      if (call.from == from) {
        own.push_back(number);
      }
    }
    for (const uint64_t number : own) {
      Settle(number, Unavailable("the links are closed"));
    }
  }
  bool RunCalls() {
    std::vector<uint64_t> numbers;
    for (const auto& [number, call] : calls_) {
      if (!call.delivered) {
        numbers.push_back(number);
      }
    }
    for (const uint64_t number : numbers) {
      OpenCall& call = calls_.at(number);
      call.delivered = true;
      if (lacks_store_route && transport::kStoreRoute.Matches(call.call.path)) {
        Settle(number, transport::CallResponse{404});
      } else if (responding.contains(call.to) && Up(call.from, call.to)) {
        links_[call.to]->host_->OnCall(
            call.from, call.call,
            [this, number](transport::CallResponse result) { Settle(number, std::move(result)); });
      } else {
        Settle(number, Unavailable("the peer does not respond"));
      }
    }
    return !numbers.empty();
  }
  struct Envelope {
    MemberId from;
    raft::Message message;
  };
  void Deliver(Envelope envelope) {
    const MemberId to = envelope.message.to;
    if (!Up(envelope.from, to)) {
      if (const auto from = links_.find(envelope.from); from != links_.end()) {
        from->second->host_->OnUnreachable(to);
      }
    } else if (!lose || !lose(envelope.message)) {
      links_[to]->host_->OnMessage(std::move(envelope.message));
    }
  }

  static constexpr size_t kChunkBytes = 5000;
  struct Transfer {
    MemberId from;
    raft::Message message;
    transport::SnapshotFormat format;
    std::unique_ptr<ByteStream> source;
    std::unique_ptr<transport::SnapshotSink> sink = nullptr;
    // The result of the last call to `sink`: true for success, false for failure, and nullopt while
    // the call is still in progress.
    std::shared_ptr<std::optional<bool>> result = std::make_shared<std::optional<bool>>(true);
    bool complete = false;
  };
  // Sends the next chunk of a snapshot. Returns false if the transfer has finished or failed.
  bool Advance(Transfer& transfer) {
    const bool ok = **transfer.result;
    if (ok && !transfer.complete && Up(transfer.from, transfer.message.to) &&
        SendChunk(transfer).ok()) {
      return true;
    }
    Report(transfer, ok && transfer.complete);
    return false;
  }
  Status SendChunk(Transfer& transfer) {
    if (transfer.sink == nullptr) {
      if (on_snapshot) {
        on_snapshot(transfer.message.to);
      }
      MS_ASSIGN_OR_RETURN(transfer.sink, links_[transfer.message.to]->host_->OnSnapshot(
                                             transfer.message, transfer.format));
    }
    std::string chunk;
    MS_RETURN_IF_ERROR(transfer.source->Read(kChunkBytes, &chunk));
    *transfer.result = std::nullopt;
    const auto done = [result = transfer.result](const Status& status) { *result = status.ok(); };
    transfer.complete = chunk.empty();
    if (transfer.complete) {
      ++snapshots_;
      transfer.sink->Finish(done);
    } else {
      if (on_chunk) {
        on_chunk(&chunk);
      }
      transfer.sink->Write({Buffer::Copy(chunk)}, done);
    }
    return absl::OkStatus();
  }
  void Report(const Transfer& transfer, bool ok) {
    if (const auto sender = links_.find(transfer.from); sender != links_.end()) {
      sender->second->host_->OnSnapshotSent(transfer.message.to, ok);
    }
  }
  void DropTransfersOf(MemberId member) {
    transfers_.remove_if([&](const Transfer& transfer) {
      const bool broken = transfer.from == member || transfer.message.to == member;
      if (broken) {
        Report(transfer, false);
      }
      return broken;
    });
  }

  std::map<MemberId, Links*> links_;
  std::set<MemberId> cut_;
  std::deque<Envelope> queue_;
  std::list<Transfer> transfers_;
  std::map<uint64_t, OpenCall> calls_;
  uint64_t next_call_ = 1;
  int snapshots_ = 0;
};

// Records the responses that the server sends on a watch stream.
class WatchSink : public watch::StreamSink {
 public:
  void Send(BufferChain body) override {
    const std::string bytes = body.ToString();
    unread += bytes.size();
    etcdserverpb::WatchResponse response;
    ASSERT_TRUE(response.ParseFromString(bytes));
    canceled = canceled || response.canceled();
    compact_revision = std::max(compact_revision, response.compact_revision());
    for (const mvccpb::Event& event : response.events()) {
      revisions.push_back(event.kv().mod_revision());
    }
  }
  void Fail(Error) override { failed = true; }
  std::vector<int64_t> revisions;
  size_t unread = 0;
  bool canceled = false;
  int64_t compact_revision = 0;
  bool failed = false;
};

class DiskClusterTest : public ::testing::Test {
 protected:
  static constexpr std::chrono::milliseconds kStep{100};
  static constexpr char kAddedUrl[] = "http://127.0.0.1:9999";

  struct Node : ReplySink, testing::SteppedMember {
    ~Node() override { server.reset(); }
    void Deliver(uint64_t a, Reply&& reply) override { replies[a] = std::move(reply); }
    void Flush() override {}

    sim::Disk disk;
    std::unique_ptr<TestNet::Links> links;
    std::map<uint64_t, Reply> replies;
  };

  void SetUp() override {
    options_.snapshot_count = 20;
    options_.snapshot_catchup_entries = 10;
    options_.wal_segment_bytes = 16 << 10;
    for (int i = 0; i < 3; ++i) {
      options_.initial_cluster.push_back(
          {"m" + std::to_string(i), {"http://127.0.0.1:" + std::to_string(2380 + 10 * i)}});
      nodes_.push_back(std::make_unique<Node>());
    }
  }
  void TearDown() override { StopAll(); }

  // Opens and starts member i. Returns the error if opening fails.
  Status TryStart(size_t i) {
    Node& node = *nodes_[i];
    node.options = options_;
    node.options.name = "m" + std::to_string(i);
    node.options.data_dir = "/data";
    node.options.advertise_client_urls = {"http://127.0.0.1:" + std::to_string(2379 + 10 * i)};
    node.random = SeededRandom(random_.Next64());
    node.links = std::make_unique<TestNet::Links>(net_);
    return node.Start(clock_, node.disk, *node.links);
  }
  void Start(size_t i) { ASSERT_EQ(TryStart(i), Status()); }
  // Starts all members and waits for a leader.
  void StartAll() {
    for (size_t i = 0; i < nodes_.size(); ++i) {
      Start(i);
    }
    Pass(std::chrono::seconds(10));
    ASSERT_TRUE(Leader().has_value());
  }
  static void Stop(Node& node) {
    node.Stop();
    node.links.reset();
  }
  void StopAll() {
    for (const auto& node : nodes_) {
      Stop(*node);
    }
  }
  void Restart(size_t i) {
    Stop(*nodes_[i]);
    Start(i);
  }
  // Cuts the power of member i, and starts it with what survives. Returns the error of opening.
  Status RestartAfterPowerLoss(size_t i, sim::Survival survival, uint64_t seed) {
    nodes_[i]->disk.PowerOff();
    Stop(*nodes_[i]);
    SeededRandom random(seed);
    nodes_[i]->disk.PowerOn(survival, random);
    return TryStart(i);
  }
  // Runs all members and the network until they are idle, without advancing the clock.
  void Run() {
    const auto step = [](const auto& node) { return node->Step(); };
    for (int rounds = 0; std::ranges::count_if(nodes_, step) > 0 || net_.Run(); ++rounds) {
      MS_CHECK_MSG(rounds < 1'000'000, "the cluster never became idle");
    }
  }
  // Advances the clock by `span` in steps of kStep, and runs the members after each step.
  void Pass(std::chrono::nanoseconds span) {
    for (const MonoTime end = clock_.Now() + span; clock_.Now() < end; clock_.Advance(kStep)) {
      Run();
    }
    Run();
  }

  Server& At(size_t i) { return *nodes_[i]->server; }
  MemberId Id(size_t i) { return At(i).Header().member_id; }
  // Returns the number of a connected member that considers itself the leader, if there is one.
  std::optional<size_t> Leader() {
    for (size_t i = 0; i < nodes_.size(); ++i) {
      if (nodes_[i]->server != nullptr && net_.Up(Id(i), Id(i)) &&
          At(i).GetStatus().leader == Id(i)) {
        return i;
      }
    }
    return std::nullopt;
  }
  // Returns the number of the nth member after the leader.
  size_t Follower(size_t n = 1) { return (*Leader() + n) % nodes_.size(); }

  // Submits a request to member i and returns the reply.
  Reply Do(size_t i, RequestKind kind, const std::string& bytes) {
    const uint64_t call = next_call_++;
    Proposal proposal;
    proposal.kind = kind;
    proposal.request = Buffer::Copy(bytes);
    proposal.responder = {nodes_[i].get(), call};
    At(i).Propose({&proposal, 1});
    return Await(i, call);
  }
  // Returns the reply to `call` from member i. Fails the test if none arrives within 10 seconds.
  Reply Await(size_t i, uint64_t call) {
    for (int n = 0; n < 100 && !nodes_[i]->replies.contains(call); ++n) {
      Run();
      if (!nodes_[i]->replies.contains(call)) {
        clock_.Advance(kStep);
      }
    }
    EXPECT_TRUE(nodes_[i]->replies.contains(call)) << "no reply";
    return std::move(nodes_[i]->replies[call]);
  }
  void Put(size_t i, const std::string& key, const std::string& value, int64_t lease = 0) {
    ASSERT_EQ(Do(i, RequestKind::kPut, PutBytes(key, value, lease)).error, Error::kOk);
  }
  // Asks member i to add a member with the peer URL kAddedUrl.
  Error AddMember(size_t i, bool is_learner) {
    const uint64_t call = next_call_++;
    At(i).ChangeMembers(
        {.kind = MemberChange::Kind::kAdd, .peer_urls = {kAddedUrl}, .is_learner = is_learner},
        {nodes_[i].get(), call});
    return Await(i, call).error;
  }
  HashKvResult HashKv(size_t i) {
    const uint64_t call = next_call_++;
    At(i).HashKv(0, {nodes_[i].get(), call});
    const Reply reply = Await(i, call);
    EXPECT_EQ(reply.error, Error::kOk);
    return std::get<HashKvResult>(reply.body);
  }
  // Checks that all members have the same keys, leases, membership, alarms and Raft indexes.
  void ExpectEqual() {
    const HashKvResult first = HashKv(0);
    for (size_t i = 0; i < nodes_.size(); ++i) {
      SCOPED_TRACE(::testing::Message() << "member " << i);
      const HashKvResult other = HashKv(i);
      EXPECT_EQ(other.hash, first.hash);
      EXPECT_EQ(other.hash_revision, first.hash_revision);
      EXPECT_EQ(other.compact_revision, first.compact_revision);
      EXPECT_EQ(At(i).GetStatus().raft_applied_index, At(0).GetStatus().raft_applied_index);
      EXPECT_EQ(At(i).GetStatus().raft_index, At(0).GetStatus().raft_index);
      const auto leases = [&](Server& server) {
        std::map<LeaseId, std::vector<std::string>> out;
        for (const LeaseId id : server.lessor().Leases()) {
          out[id] = server.store().KeysOfLease(id);
        }
        return out;
      };
      EXPECT_EQ(leases(At(i)), leases(At(0)));
      EXPECT_EQ(At(i).Members()->members, At(0).Members()->members);
      EXPECT_EQ(At(i).GetStatus().alarms, At(0).GetStatus().alarms);
      EXPECT_TRUE(nodes_[i]->fatal.ok()) << nodes_[i]->fatal;
    }
  }

  Options options_ = testing::DefaultOptions();
  testing::FakeClock clock_;
  SeededRandom random_{1};
  TestNet net_;
  std::vector<std::unique_ptr<Node>> nodes_;
  uint64_t next_call_ = 1;
};

}  // namespace mainstay::member
