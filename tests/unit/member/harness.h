// MemberTest is the fixture for tests of a single member. The member runs on the test's thread with
// a fake clock. Its WAL and backend are in memory and can simulate a crash.
#pragma once

#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "member/server/components.h"
#include "member/server/server.h"
#include "member/transport/peers.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "store/backend/backend.h"
#include "tests/harness/cpp/stepped_member.h"
#include "tests/support/request_bytes.h"
#include "tests/support/silent_peers.h"
#include "tests/support/test_dir.h"
#include "tests/unit/member/memory_log.h"

namespace mainstay::member {

// Stores replies by call number, and checks that no call gets two replies.
class TestSink : public ReplySink {
 public:
  void Deliver(uint64_t a, Reply&& reply) override {
    EXPECT_FALSE(replies.contains(a)) << "replied twice: " << a;
    replies[a] = std::move(reply);
  }
  void Flush() override { ++flushes; }
  std::map<uint64_t, Reply> replies;
  int flushes = 0;
};

// Returns the value of `key` at `revision`, or "<none>" if the key does not exist.
inline std::string ValueAt(const mvcc::ReadView& view, const std::string& key, int64_t revision) {
  StatusOr<Buffer> record = view.Get(key, revision);
  EXPECT_TRUE(record.ok()) << record.status();
  if (record->empty()) {
    return "<none>";
  }
  mvcc::Record decoded;
  EXPECT_TRUE(mvcc::DecodeRecord(record->view(), &decoded));
  return std::string(decoded.value);
}

// A member whose WAL and backend are in memory. The rest of its data directory is on the real disk.
struct MemoryMember : testing::SteppedMember {
  MemoryMember() {
    open_backend = [this](const std::string& dir) -> StatusOr<std::unique_ptr<backend::Backend>> {
      MS_RETURN_IF_ERROR(PosixFileSystem().MakeDirs(dir));
      auto made = next_backend ? std::move(next_backend) : backend::NewMemoryBackend();
      backend = made.get();
      return made;
    };
    open_log = [this](const std::string& dir, std::optional<LogIdentity> create,
                      raft::EntryId) -> StatusOr<RecoveredLog> {
      if (create) {
        MS_RETURN_IF_ERROR(WriteFileAtomically(PosixFileSystem(), dir + "/0-0.wal", "x"));
        disk.written.identity = *create;
      }
      RecoveredLog out;
      out.log = std::make_unique<MemoryLog>(disk);
      out.identity = *disk.written.identity;
      out.hard_state = disk.written.state;
      out.compacted = disk.written.compacted;
      out.entries = disk.written.entries;
      return out;
    };
  }
  ~MemoryMember() { Stop(); }
  // Shuts the member down gracefully, and keeps its backend for the next start.
  void StopAndKeepData() {
    server->Stop();
    next_backend = backend->AfterCrash();  // The server has flushed, so nothing is lost.
    server.reset();
  }

  LogDisk disk;
  std::unique_ptr<backend::MemoryBackend> next_backend;  // If null, the next store is empty.
  backend::MemoryBackend* backend = nullptr;
};

class MemberTest : public ::testing::Test {
 protected:
  void SetUp() override {
    options_.data_dir = test_dir_.path() + "/m1";
    options_.name = "m1";
    options_.initial_cluster = {{"m1", {"http://127.0.0.1:2380"}}};
    options_.advertise_client_urls = {"http://127.0.0.1:2379"};
  }
  void TearDown() override {
    if (server_ != nullptr) {
      Stop();
    }
  }

  // Opens the member without starting it.
  Status Open() { return member_.Open(clock_, PosixFileSystem(), peers_); }
  // Opens and starts the member, and runs it until it is idle.
  void Start() {
    ASSERT_EQ(Open(), Status());
    server_->Start();
    Run();
  }
  // Runs all tasks and pool jobs until they are idle, without advancing the clock.
  void Run() {
    do {
      executor_.RunUntilIdle();
    } while (member_.pool.Run());
  }
  // Advances the clock by `span` while the member runs.
  void Pass(std::chrono::nanoseconds span) {
    executor_.RunFor(clock_, span);
    Run();
  }
  // Shuts the member down gracefully.
  void Stop() { member_.StopAndKeepData(); }
  // Simulates a power loss. Unsynced WAL entries and unflushed backend writes are lost.
  void Crash() {
    member_.next_backend = member_.backend->AfterCrash();
    LogDisk kept = disk_;
    kept.Crash();
    member_.Stop();
    disk_ = kept;
  }
  void CrashAndRestart() {
    Crash();
    Start();
  }

  // Submits a request and returns its call number. If the member rejects the request immediately,
  // the error is stored in `*rejected`. If `rejected` is null, a rejection fails the test.
  uint64_t Propose(RequestKind kind, const std::string& bytes, Error* rejected = nullptr) {
    const uint64_t call = next_call_++;
    Proposal proposal;
    proposal.kind = kind;
    proposal.request = Buffer::Copy(bytes);
    proposal.responder = {&sink_, call};
    server_->Propose({&proposal, 1});
    const Error outcome = sink_.replies.contains(call) ? Take(call).error : Error::kOk;
    if (rejected != nullptr) {
      *rejected = outcome;
    } else {
      EXPECT_EQ(outcome, Error::kOk);
    }
    return call;
  }
  // Removes and returns the reply to `call`. Fails the test if there is no reply yet.
  Reply Take(uint64_t call) {
    EXPECT_TRUE(sink_.replies.contains(call)) << "no reply to call " << call;
    Reply reply = std::move(sink_.replies[call]);
    sink_.replies.erase(call);
    return reply;
  }
  // Submits a request, runs the member, and returns the reply.
  Reply Do(RequestKind kind, const std::string& bytes) {
    const uint64_t call = Propose(kind, bytes);
    Run();
    return Take(call);
  }
  Reply Put(std::string_view key, std::string_view value, int64_t lease = 0) {
    return Do(RequestKind::kPut, PutBytes(key, value, lease));
  }
  Reply Delete(std::string_view key, std::string_view end = "") {
    return Do(RequestKind::kDeleteRange, DeleteBytes(key, end));
  }
  Reply Grant(int64_t ttl, int64_t id = 0) {
    return Do(RequestKind::kLeaseGrant, GrantBytes(id, ttl));
  }
  Reply Revoke(int64_t id) { return Do(RequestKind::kLeaseRevoke, RevokeBytes(id)); }
  Reply Compact(int64_t revision, bool physical = false) {
    const uint64_t call = Propose(RequestKind::kCompaction, CompactBytes(revision, physical));
    Run();
    Pass(std::chrono::seconds(1));
    return Take(call);
  }
  Reply AlarmCall(etcdserverpb::AlarmRequest::AlarmAction action,
                  uint64_t member,
                  etcdserverpb::AlarmType type) {
    return Do(RequestKind::kAlarm, AlarmBytes(action, member, type));
  }
  // Returns the value of `key` at revision `at` (0 for the current revision), or "<none>".
  std::string Get(const std::string& key, int64_t at = 0) {
    const mvcc::ReadView view = server_->View();
    return ValueAt(view, key, at == 0 ? view.revision() : at);
  }
  int64_t Revision() { return server_->View().revision(); }
  // Returns all keys in the store, in order.
  std::vector<std::string> Keys() {
    mvcc::RangeRequest all;
    all.key = std::string_view("\0", 1);
    all.range_end = std::string_view("\0", 1);
    auto result = server_->View().Range(all);
    EXPECT_TRUE(result.ok() && result->ok());
    std::vector<std::string> keys;
    for (const Buffer& kv : (*result)->kvs) {
      mvcc::Record record;
      EXPECT_TRUE(mvcc::DecodeRecord(kv.view(), &record));
      keys.emplace_back(record.key);
    }
    return keys;
  }

  testing::TestDir test_dir_;
  testing::FakeClock clock_;
  testing::SilentPeers peers_;
  TestSink sink_;
  uint64_t next_call_ = 1;
  MemoryMember member_;
  // Short names for the parts that most tests use.
  Options& options_ = member_.options;
  testing::ManualExecutor& executor_ = member_.executor;
  LogDisk& disk_ = member_.disk;
  std::unique_ptr<Server>& server_ = member_.server;
};

}  // namespace mainstay::member
