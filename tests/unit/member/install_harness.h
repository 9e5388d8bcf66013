// Members of one cluster in one process, stepped by hand: the production log and data directory on
// simulated disks, stores that lie there too, and links that carry messages at once or not at all.
#pragma once

#include <gtest/gtest.h>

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

#include "member/server/member.h"
#include "member/transport/peers.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "tests/sim/disk.h"
#include "tests/support/file_backend.h"
#include "tests/support/manual_executor.h"

namespace mainstay::server {

// The links of all members. Run() delivers.
class TestNet {
 public:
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
    void SendSnapshot(raft::Message message, transport::SnapshotSource image) override {
      const bool entry_stream = net_.form == transport::SnapshotFormat::kEntryStream;
      net_.transfers_.push_back(
          {self_, std::move(message), std::move(entry_stream ? image.entry_stream : image.database)});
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

  bool Up(MemberId a, MemberId b) const {
    return links_.contains(a) && links_.contains(b) && !cut_.contains(a) && !cut_.contains(b);
  }
  void Cut(MemberId member) { cut_.insert(member); }
  void Heal() { cut_.clear(); }
  // Members that answer calls; without them nobody does.
  std::set<MemberId> answering;
  // Images that arrived whole.
  int snapshots() const { return snapshots_; }
  // Images stay on their way while it is set.
  bool hold_images = false;
  transport::SnapshotFormat form = transport::SnapshotFormat::kEntryStream;
  // Called with each image that is about to be handed over.
  std::function<void(MemberId to)> on_snapshot;
  // Called with each piece of an image, which it may change.
  std::function<void(std::string* piece)> on_piece;
  // Its images neither move nor break.
  MemberId silent;
  // Messages for which it says so are lost.
  std::function<bool(const raft::Message&)> lose;

  bool Run() {
    bool any = RunCalls();
    for (; !queue_.empty(); any = true) {
      Letter letter = std::move(queue_.front());
      queue_.pop_front();
      Deliver(std::move(letter));
    }
    transfers_.remove_if([&](Transfer& transfer) {
      if (hold_images || transfer.from == silent || !transfer.answer->has_value()) {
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
    bool asked = false;
  };
  void Settle(uint64_t number, StatusOr<transport::CallResponse> answer) {
    if (auto open = calls_.extract(number)) {
      open.mapped().done(std::move(answer));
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
      if (!call.asked) {
        numbers.push_back(number);
      }
    }
    for (const uint64_t number : numbers) {
      OpenCall& call = calls_.at(number);
      call.asked = true;
      if (answering.contains(call.to) && Up(call.from, call.to)) {
        links_[call.to]->host_->OnCall(
            call.from, call.call,
            [this, number](transport::CallResponse answer) { Settle(number, std::move(answer)); });
      } else {
        Settle(number, Unavailable("nobody answers here"));
      }
    }
    return !numbers.empty();
  }
  struct Letter {
    MemberId from;
    raft::Message message;
  };
  void Deliver(Letter letter) {
    const MemberId to = letter.message.to;
    if (!Up(letter.from, to)) {
      if (const auto from = links_.find(letter.from); from != links_.end()) {
        from->second->host_->OnUnreachable(to);
      }
    } else if (!lose || !lose(letter.message)) {
      links_[to]->host_->OnMessage(std::move(letter.message));
    }
  }

  static constexpr size_t kPieceBytes = 5000;
  struct Transfer {
    MemberId from;
    raft::Message message;
    std::unique_ptr<ByteStream> image;
    std::unique_ptr<transport::SnapshotSink> sink = nullptr;
    // Whether the last call of the sink went well; nothing while it runs.
    std::shared_ptr<std::optional<bool>> answer = std::make_shared<std::optional<bool>>(true);
    bool whole = false;
  };
  // False: it is over.
  bool Advance(Transfer& transfer) {
    const bool ok = **transfer.answer;
    if (ok && !transfer.whole && Up(transfer.from, transfer.message.to) &&
        SendPiece(transfer).ok()) {
      return true;
    }
    Report(transfer, ok && transfer.whole);
    return false;
  }
  Status SendPiece(Transfer& transfer) {
    if (transfer.sink == nullptr) {
      if (on_snapshot) {
        on_snapshot(transfer.message.to);
      }
      MS_ASSIGN_OR_RETURN(transfer.sink,
                          links_[transfer.message.to]->host_->OnSnapshot(transfer.message, form));
    }
    std::string piece;
    MS_RETURN_IF_ERROR(transfer.image->Read(kPieceBytes, &piece));
    *transfer.answer = std::nullopt;
    const auto done = [answer = transfer.answer](const Status& status) { *answer = status.ok(); };
    transfer.whole = piece.empty();
    if (transfer.whole) {
      ++snapshots_;
      transfer.sink->Finish(done);
    } else {
      if (on_piece) {
        on_piece(&piece);
      }
      transfer.sink->Write({Buffer::Copy(piece)}, done);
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
  std::deque<Letter> queue_;
  std::list<Transfer> transfers_;
  std::map<uint64_t, OpenCall> calls_;
  uint64_t next_call_ = 1;
  int snapshots_ = 0;
};

// Takes what a watch stream is sent.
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

  struct Node : public ReplySink {
    void Deliver(uint64_t a, Reply&& reply) override { replies[a] = std::move(reply); }
    void Flush() override {}

    sim::Disk disk;
    std::unique_ptr<MetricRegistry> metrics;
    std::unique_ptr<TestNet::Links> links;
    std::unique_ptr<Server> server;
    Status fatal;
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
  void TearDown() override {
    for (const auto& node : nodes_) {
      Stop(*node);
    }
  }

  Status TryStart(size_t i) {
    Node& node = *nodes_[i];
    Options options = options_;
    options.name = "m" + std::to_string(i);
    options.data_dir = "/data";
    options.advertise_client_urls = {"http://127.0.0.1:" + std::to_string(2379 + 10 * i)};
    node.metrics = std::make_unique<MetricRegistry>();
    node.links = std::make_unique<TestNet::Links>(net_);
    node.fatal = absl::OkStatus();
    Environment env{clock_,
                    node.disk,
                    random_,
                    executor_,
                    pool_,
                    pool_,
                    *node.metrics,
                    [&disk = node.disk](const std::string& dir) {
                      return testing::FileBackend::Open(disk, dir);
                    },
                    node.links.get()};
    MS_ASSIGN_OR_RETURN(node.server, Server::Open(options, std::move(env)));
    node.server->OnFatal([&node](const Status& status) { node.fatal = status; });
    node.server->Start();
    return absl::OkStatus();
  }
  void Start(size_t i) {
    const Status status = TryStart(i);
    ASSERT_TRUE(status.ok()) << status;
  }
  void StartAll() {
    for (size_t i = 0; i < nodes_.size(); ++i) {
      Start(i);
    }
    Pass(std::chrono::seconds(10));
    ASSERT_TRUE(Leader().has_value());
  }
  static void Stop(Node& node) {
    if (node.server != nullptr) {
      node.server->Stop();
      node.server.reset();
    }
    node.links.reset();
  }
  // Everything until nothing is to be done at this moment.
  void Run() {
    do {
      executor_.RunUntilIdle();
    } while (pool_.Run() || net_.Run());
  }
  void Pass(std::chrono::nanoseconds span) {
    for (const MonoTime end = clock_.Now() + span; clock_.Now() < end; clock_.Advance(kStep)) {
      Run();
    }
    Run();
  }

  Server& At(size_t i) { return *nodes_[i]->server; }
  MemberId Id(size_t i) { return At(i).Header().member_id; }
  std::optional<size_t> Leader() {
    for (size_t i = 0; i < nodes_.size(); ++i) {
      if (nodes_[i]->server != nullptr && net_.Up(Id(i), Id(i)) &&
          At(i).GetStatus().leader == Id(i)) {
        return i;
      }
    }
    return std::nullopt;
  }

  Reply Do(size_t i, RequestKind kind, const std::string& bytes) {
    const uint64_t call = next_call_++;
    Proposal proposal;
    proposal.kind = kind;
    proposal.request = Buffer::Copy(bytes);
    proposal.responder = {nodes_[i].get(), call};
    At(i).Propose({&proposal, 1});
    return Await(i, call);
  }
  Reply Await(size_t i, uint64_t call) {
    for (int n = 0; n < 100 && !nodes_[i]->replies.contains(call); ++n) {
      Run();
      if (!nodes_[i]->replies.contains(call)) {
        clock_.Advance(kStep);
      }
    }
    EXPECT_TRUE(nodes_[i]->replies.contains(call)) << "no answer";
    return std::move(nodes_[i]->replies[call]);
  }
  void Put(size_t i, const std::string& key, const std::string& value, int64_t lease = 0) {
    etcdserverpb::PutRequest put;
    put.set_key(key);
    put.set_value(value);
    put.set_lease(lease);
    ASSERT_EQ(Do(i, RequestKind::kPut, put.SerializeAsString()).error, Error::kOk);
  }
  HashKvResult HashKv(size_t i) {
    const uint64_t call = next_call_++;
    At(i).HashKv(0, {nodes_[i].get(), call});
    const Reply reply = Await(i, call);
    EXPECT_EQ(reply.error, Error::kOk);
    return std::get<HashKvResult>(reply.body);
  }
  // All members that run hold the same state.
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
        for (const LeaseId id : server.Leases()) {
          out[id] = server.LeaseKeys(id);
        }
        return out;
      };
      EXPECT_EQ(leases(At(i)), leases(At(0)));
      EXPECT_EQ(At(i).Members()->members, At(0).Members()->members);
      EXPECT_EQ(At(i).GetStatus().alarms, At(0).GetStatus().alarms);
      EXPECT_TRUE(nodes_[i]->fatal.ok()) << nodes_[i]->fatal;
    }
  }

  Options options_;
  testing::FakeClock clock_;
  SeededRandom random_{1};
  testing::ManualExecutor executor_;
  testing::ManualPool pool_;
  TestNet net_;
  std::vector<std::unique_ptr<Node>> nodes_;
  uint64_t next_call_ = 1;
};

}  // namespace mainstay::server
