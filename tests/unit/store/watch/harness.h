// HubFixture is the fixture for tests of watch::Hub, the component that implements the Watch API.
// It runs a Hub on the test's thread, with a fake clock and a fake store, and decodes the responses
// of each stream.
#pragma once

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/common/metrics.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "base/env/random.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "store/watch/history.h"
#include "store/watch/hub.h"
#include "tests/support/metric_value.h"

namespace mainstay::watch {

using etcdserverpb::WatchResponse;

class FakeClock : public Clock {
 public:
  MonoTime Now() const override { return now; }
  WallTime WallNow() const override { return now; }
  MonoTime now = std::chrono::seconds(100);
};

class FakeHeader : public HeaderSource {
 public:
  ResponseHeader Header() const override {
    return {
        .cluster_id = ClusterId(0xc1), .member_id = MemberId(0x8e9e05c52164694d), .raft_term = 7};
  }
};

class FakeOthers : public OtherMembers {
 public:
  void WantReads(ReadTopic topic) override { wanted.push_back(topic); }
  std::vector<ReadTopic> wanted;
};

// A put or a deletion to be written to the FakeStore.
struct Op {
  std::string key;
  std::optional<std::string> value;  // The value to put, or nullopt to delete the key.
};

// A store that keeps all revisions in a list. Compact() deletes nothing, but reads then behave as
// in etcd: revisions below the compaction revision fail, and events at that revision have no
// previous value.
class FakeStore : public HistorySource {
 public:
  // Writes `ops` as the next revision and returns its events. Deletions of missing keys are
  // skipped. If nothing changes, no revision is created and the result is nullopt.
  std::optional<mvcc::EventBatch> Write(const std::vector<Op>& ops, bool with_prev = true) {
    mvcc::EventBatch batch;
    batch.revision = revision_ + 1;
    for (const Op& op : ops) {
      AddEvent(op, &batch);
    }
    if (batch.events.empty()) {
      return std::nullopt;
    }
    ++revision_;
    history_.push_back(batch);
    if (!with_prev) {
      for (mvcc::Event& event : batch.events) {
        event.prev_kv = {};
      }
    }
    return batch;
  }
  void Compact(int64_t revision) { compacted_ = revision; }
  int64_t revision() const { return revision_; }
  const std::vector<mvcc::EventBatch>& history() const { return history_; }
  // Hides the revisions after `revision` from Read(), as if the store had not published them yet.
  void set_visible(int64_t revision) { visible_ = revision; }
  int reads = 0;            // Number of calls to Read().
  size_t events_read = 0;   // Number of events that Read() has returned.
  Error fail = Error::kOk;  // If this is not kOk, Read() returns it.

  ErrorOr<HistoryChunk> Read(const Request& request) override {
    ++reads;
    if (fail != Error::kOk) {
      return fail;
    }
    if (request.from < compacted_) {
      return Error::kCompacted;
    }
    HistoryChunk out;
    size_t bytes = 0;
    const int64_t to = std::min({request.to, revision_, visible_});
    out.last_revision = request.from - 1;
    for (int64_t r = request.from; r <= to && bytes < request.bytes_max; ++r) {
      mvcc::EventBatch batch = history_[static_cast<size_t>(r - 2)];
      std::erase_if(batch.events, [&](const mvcc::Event& event) {
        return request.part.wanted && !request.part.wanted(event.key, event.type);
      });
      events_read += batch.events.size();
      for (mvcc::Event& event : batch.events) {
        bytes += event.kv.size();
        if (!request.prev_kv || r == compacted_) {
          event.prev_kv = {};
        }
      }
      if (!batch.events.empty()) {
        out.batches.push_back(std::move(batch));
      }
      out.last_revision = r;
    }
    return out;
  }
  int64_t compacted_revision() const override { return compacted_; }

 private:
  struct Live {
    int64_t create_revision;
    int64_t version;
    Buffer kv;
    int64_t mod_revision;
  };
  void AddEvent(const Op& op, mvcc::EventBatch* batch) {
    const auto at = live_.find(op.key);
    if (at == live_.end() && !op.value.has_value()) {
      return;
    }
    mvccpb::KeyValue kv;
    kv.set_key(op.key);
    kv.set_mod_revision(batch->revision);
    mvcc::Event event;
    event.is_create = at == live_.end();
    event.type = op.value.has_value() ? mvcc::Event::Type::kPut : mvcc::Event::Type::kDelete;
    if (op.value.has_value()) {
      kv.set_value(*op.value);
      kv.set_version(event.is_create ? 1 : at->second.version + 1);
      kv.set_create_revision(event.is_create ? batch->revision : at->second.create_revision);
    }
    if (!event.is_create) {
      event.prev_kv = at->second.kv;
      event.prev_revision = at->second.mod_revision;
    }
    event.kv = Buffer::Copy(kv.SerializeAsString());
    // The search starts at offset 1 to skip the protobuf tag of the key field.
    event.key = event.kv.view().substr(event.kv.view().find(op.key, 1), op.key.size());
    if (op.value.has_value()) {
      live_[op.key] = {kv.create_revision(), kv.version(), event.kv, batch->revision};
    } else {
      live_.erase(at);
    }
    batch->events.push_back(std::move(event));
  }

  int64_t revision_ = 1;
  int64_t visible_ = INT64_MAX;
  int64_t compacted_ = 0;
  std::map<std::string, Live> live_;
  std::vector<mvcc::EventBatch> history_;  // Element i holds revision i + 2.
};

// Decodes and stores the responses that the server sends on a watch stream.
class TestSink : public StreamSink {
 public:
  void SendPart(BufferChain part, uint64_t bytes_left) override {
    EXPECT_TRUE(parts.empty() || parts_left == part.size() + bytes_left);
    parts_left = bytes_left;
    unwritten += part.size();
    parts.Append(std::move(part));
    if (bytes_left == 0) {
      const size_t counted = unwritten;
      Send(std::exchange(parts, {}));
      unwritten = counted;
    }
  }
  void Send(BufferChain body) override {
    EXPECT_TRUE(parts.empty()) << "a message interrupts another one";
    const std::string bytes = body.ToString();
    WatchResponse response;
    ASSERT_TRUE(response.ParseFromString(bytes));
    // Mainstay encodes watch responses by hand. The bytes must be identical to the protobuf
    // library's.
    EXPECT_EQ(response.SerializeAsString(), bytes);
    sizes.push_back(bytes.size());
    unwritten += bytes.size();
    responses.push_back(std::move(response));
  }
  void Fail(Error error) override { failed = error; }
  Error CheckAccess(std::string_view, std::string_view) const override { return access; }

  std::deque<WatchResponse> responses;
  std::vector<size_t> sizes;
  BufferChain parts;  // The beginning of an incomplete message.
  uint64_t parts_left = 0;
  size_t unwritten = 0;
  Error failed = Error::kOk;
  Error access = Error::kOk;
};

// A work pool that queues its jobs until the test calls RunOne().
class FakePool : public WorkPool {
 public:
  bool TrySubmit(absl::AnyInvocable<void()> work) override {
    if (full) {
      return false;
    }
    pending.push_back(std::move(work));
    return true;
  }
  bool RunOne() {
    if (pending.empty()) {
      return false;
    }
    absl::AnyInvocable<void()> work = std::move(pending.front());
    pending.pop_front();
    work();
    return true;
  }
  std::deque<absl::AnyInvocable<void()>> pending;
  bool full = false;
};

class HubFixture : public testing::Test {
 protected:
  struct TestStream {
    StreamId id;
    std::shared_ptr<TestSink> sink = std::make_shared<TestSink>();
    bool slow = false;  // If true, Run() does not drain this stream. Only Drain() does.
  };

  // Creates the watch::Hub under test, starting at the store's current revision.
  void Start(HubOptions options = {}, WorkPool* pool = nullptr) {
    hub_ = nullptr;
    registry_ = std::make_unique<MetricRegistry>();
    hub_ = std::make_unique<Hub>(Hub::Params{.options = options,
                                             .header = header_,
                                             .history = store_,
                                             .clock = clock_,
                                             .random = random_,
                                             .metrics = *registry_,
                                             .pool = pool,
                                             .revision = store_.revision(),
                                             .others = &others_});
  }
  TestStream& Open(StreamOptions options = {}) {
    auto stream = std::make_unique<TestStream>();
    stream->id = *hub_->OpenStream(stream->sink, options);
    streams_.push_back(std::move(stream));
    return *streams_.back();
  }
  void Create(TestStream& stream, CreateRequest request) {
    ASSERT_TRUE(hub_->Create(stream.id, std::move(request)));
  }
  void Cancel(TestStream& stream, int64_t id) { ASSERT_TRUE(hub_->Cancel(stream.id, id)); }
  void Progress(TestStream& stream) { ASSERT_TRUE(hub_->Progress(stream.id)); }
  // Writes `ops` to the store as one revision, and publishes the events for delivery to watchers.
  void Write(const std::vector<Op>& ops) {
    if (auto batch = store_.Write(ops, live_prev_)) {
      const int64_t revision = batch->revision;
      std::vector<mvcc::EventBatch> batches;
      batches.push_back(*std::move(batch));
      hub_->Publish(std::move(batches), revision);
    }
  }
  void Put(const std::string& key, const std::string& value = "v") { Write({{key, value}}); }
  // Puts `key` in `count` revisions.
  void PutTimes(int count, const std::string& key, const std::string& value = "v") {
    for (int i = 0; i < count; ++i) {
      Put(key, value);
    }
  }
  void Delete(const std::string& key) { Write({{key, std::nullopt}}); }
  // Runs the watch hub's tasks until they are idle. Also reads all responses of each stream that is
  // not marked as slow.
  void Run() {
    bool did = true;
    while (did) {
      did = false;
      for (int i = 0; i < hub_->shard_count(); ++i) {
        did |= hub_->shard_task(i).RunOnce();
      }
      for (const auto& stream : streams_) {
        if (!stream->slow) {
          did |= Drain(*stream);
        }
      }
    }
  }
  // Simulates a client that reads everything sent on `stream`, which lets the server send more.
  // Returns true if there was anything to read.
  bool Drain(TestStream& stream) {
    const size_t bytes = std::exchange(stream.sink->unwritten, 0);
    hub_->OnDrained(stream.id, bytes);
    return bytes > 0;
  }
  void Advance(std::chrono::nanoseconds by) { clock_.now += by; }
  // Advances the clock by `span`, and then calls Run().
  void RunAfter(std::chrono::nanoseconds span) {
    Advance(span);
    Run();
  }
  // Removes and returns the next response of `stream`. Fails the test if there is none.
  WatchResponse Next(TestStream& stream) {
    if (stream.sink->responses.empty()) {
      ADD_FAILURE() << "no response";
      return {};
    }
    WatchResponse out = std::move(stream.sink->responses.front());
    stream.sink->responses.pop_front();
    return out;
  }
  // Returns true if the test has consumed all responses on `stream`.
  bool Quiet(const TestStream& stream) { return stream.sink->responses.empty(); }
  // Consumes all responses on `stream`, whose events must have the revisions that follow `last`,
  // one each. Returns the last revision.
  int64_t ReadEventsAfter(int64_t last, TestStream& stream) {
    while (!Quiet(stream)) {
      for (const WatchResponse r = Next(stream); const auto& e : r.events()) {
        EXPECT_EQ(e.kv().mod_revision(), ++last);
      }
    }
    return last;
  }
  // Creates a watch, and consumes the response that confirms its creation.
  void CreateOk(TestStream& stream, CreateRequest request) {
    Create(stream, std::move(request));
    Run();
    EXPECT_TRUE(Next(stream).created());
  }
  // Opens a stream with one watch.
  TestStream& OpenWatch(CreateRequest request) {
    TestStream& stream = Open();
    CreateOk(stream, std::move(request));
    return stream;
  }
  double Metric(const std::string& name) { return MetricValue(*registry_, name); }

  FakeClock clock_;
  FakeHeader header_;
  FakeOthers others_;
  FakeStore store_;
  SeededRandom random_{42};
  bool live_prev_ = true;
  std::unique_ptr<MetricRegistry> registry_;
  std::unique_ptr<Hub> hub_;
  std::vector<std::unique_ptr<TestStream>> streams_;
};

// Returns true if `r` is a progress notification.
inline bool IsProgress(const WatchResponse& r) {
  return r.events_size() == 0 && !r.created() && !r.canceled() && r.compact_revision() == 0 &&
         r.header().revision() != 0;
}

// Describes each event of `r` as a string such as "PUT k@5" or "DEL k@6".
inline std::vector<std::string> Events(const WatchResponse& r) {
  std::vector<std::string> out;
  for (const auto& e : r.events()) {
    out.push_back((e.type() == mvccpb::Event::PUT ? "PUT " : "DEL ") + e.kv().key() + "@" +
                  std::to_string(e.kv().mod_revision()));
  }
  return out;
}

// Returns the range end that means "up to the end of the key space".
inline std::string ToEnd() {
  return std::string(1, '\0');
}

}  // namespace mainstay::watch
