// The streaming workloads of the load generator: lease-keepalive and watch-catch-up.
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <utility>

#include "base/common/coding.h"
#include "tests/bench/load/caller.h"
#include "tests/bench/load/requests.h"

namespace mainstay::bench {
namespace {

// Makes a unary call and returns its response. Exits the process if the call fails.
std::string CallAndWait(Client& client, std::string_view path, std::string_view message) {
  std::string response;
  bool done = false;
  Call& call = client.Start(0, path, message);
  call.on_message = [&](std::string_view m) { response = m; };
  call.on_done = [&](Call& c) {
    if (c.grpc_status != 0) {
      std::fprintf(stderr, "load: status %d %s\n", c.grpc_status, c.grpc_message.c_str());
      std::exit(1);
    }
    done = true;
  };
  while (!done) {
    client.RunOnce(1000);
  }
  return response;
}

[[noreturn]] void Ended(const Call& call) {
  std::fprintf(stderr, "load: the server ended a stream: status %d %s\n", call.grpc_status,
               call.grpc_message.c_str());
  std::exit(1);
}

// Gives each worker its own lease, and its own stream on which it renews that lease.
class KeepAliveCaller : public Caller {
 public:
  KeepAliveCaller(const Options& options, Client& client) : o_(options), client_(client) {}

  void Prepare() override {
    std::string grant;
    AppendVarintField(&grant, 1, 3660);
    streams_.resize(static_cast<size_t>(o_.workers()));
    for (Stream& stream : streams_) {
      uint64_t id = 0;
      const std::string response = CallAndWait(client_, "/etcdserverpb.Lease/LeaseGrant", grant);
      for (WireReader r(response); r.Next();) {
        id = r.field() == 2 ? r.varint() : id;
      }
      AppendVarintField(&stream.renewal, 1, id);
    }
  }

  void Start(int worker, Done done) override {
    Stream& stream = streams_[static_cast<size_t>(worker)];
    stream.waiting.push_back(std::move(done));
    const int connection = worker % o_.connections;
    if (stream.call != nullptr) {
      client_.Send(connection, *stream.call, stream.renewal);
      return;
    }
    stream.call = &client_.Start(connection, "/etcdserverpb.Lease/LeaseKeepAlive", stream.renewal);
    stream.call->keep_open = true;
    stream.call->on_done = Ended;
    stream.call->on_message = [&stream](std::string_view m) {
      const Done callback = std::move(stream.waiting.front());
      stream.waiting.pop_front();
      callback({Kind::kWrite, 0, {}, m.size(), 0});
    };
  }

 private:
  struct Stream {
    Call* call = nullptr;
    std::string renewal;
    // The callbacks of the renewals in flight, oldest first. Each response completes the oldest
    // one.
    std::deque<Done> waiting;
  };
  const Options o_;
  Client& client_;
  std::vector<Stream> streams_;
};

// Gives each worker its own watch stream. Each request is a watch that replays the history, from
// the oldest available revision to the last revision written before the run.
class CatchUpCaller : public Caller {
 public:
  CatchUpCaller(const Options& options, Client& client) : o_(options), client_(client) {}

  void Prepare() override {
    streams_.resize(static_cast<size_t>(o_.workers()));
    std::string newest;
    AppendBytesField(&newest, 1, o_.prefix);
    AppendBytesField(&newest, 2, PrefixEnd(o_.prefix));
    AppendVarintField(&newest, 3, 1);  // RangeRequest.limit
    AppendVarintField(&newest, 5, 2);  // RangeRequest.sort_order = DESCEND
    AppendVarintField(&newest, 6, 3);  // RangeRequest.sort_target = MOD
    const std::string response = CallAndWait(client_, "/etcdserverpb.KV/Range", newest);
    for (WireReader r(response); r.Next();) {
      last_ = r.field() == 2 ? ModRevision(r.bytes()) : last_;
    }
    if (last_ == 0) {
      std::fprintf(stderr, "load: there is no key to watch\n");
      std::exit(1);
    }
  }

  void Start(int worker, Done done) override {
    Stream& stream = streams_[static_cast<size_t>(worker)];
    stream.waiting.push_back(std::move(done));
    if (stream.waiting.size() == 1) {
      Watch(worker);
    }
  }

 private:
  struct Stream {
    Call* call = nullptr;
    uint64_t watch_id = 0;
    uint64_t events = 0;
    // The callbacks of this worker's requests, oldest first. Only the oldest request has an open
    // watch. The others wait until it has finished.
    std::deque<Done> waiting;
  };

  static int64_t ModRevision(std::string_view key_value) {
    int64_t revision = 0;
    for (WireReader kv(key_value); kv.Next();) {
      revision = kv.field() == 3 ? kv.i64() : revision;
    }
    return revision;
  }

  void Watch(int worker) {
    Stream& stream = streams_[static_cast<size_t>(worker)];
    std::string create;
    AppendBytesField(&create, 1, o_.prefix);
    AppendBytesField(&create, 2, PrefixEnd(o_.prefix));
    AppendVarintField(&create, 3, static_cast<uint64_t>(first_));
    std::string request;
    AppendBytesField(&request, 1, create);
    const int connection = worker % o_.connections;
    if (stream.call != nullptr) {
      client_.Send(connection, *stream.call, request);
      return;
    }
    stream.call = &client_.Start(connection, "/etcdserverpb.Watch/Watch", request);
    stream.call->keep_open = true;
    stream.call->on_done = Ended;
    stream.call->on_message = [this, worker](std::string_view m) { OnMessage(worker, m); };
  }

  void OnMessage(int worker, std::string_view m) {
    Stream& stream = streams_[static_cast<size_t>(worker)];
    uint64_t id = 0;
    bool created = false;
    int64_t compacted = 0;
    std::string_view event;
    uint64_t events = 0;
    for (WireReader r(m); r.Next();) {
      switch (r.field()) {
        case 2:
          id = r.varint();
          break;
        case 3:
          created = r.varint() != 0;
          break;
        case 5:
          compacted = r.i64();
          break;
        case 11:
          event = r.bytes();
          ++events;
          break;
        default:
          break;
      }
    }
    if (created) {
      stream.watch_id = id;
    }
    // The server canceled the watch because its start revision has been compacted. Watch again from
    // the compact revision.
    if (compacted != 0) {
      first_ = compacted;
      Watch(worker);
      return;
    }
    stream.events += events;
    int64_t seen = 0;
    for (WireReader r(event); r.Next();) {
      seen = r.field() == 2 ? ModRevision(r.bytes()) : seen;
    }
    if (seen >= last_) {
      Finish(worker);
    }
  }

  void Finish(int worker) {
    Stream& stream = streams_[static_cast<size_t>(worker)];
    std::string id;
    AppendVarintField(&id, 1, stream.watch_id);
    std::string cancel;
    AppendBytesField(&cancel, 2, id);
    client_.Send(worker % o_.connections, *stream.call, cancel);
    const Done callback = std::move(stream.waiting.front());
    stream.waiting.pop_front();
    if (!stream.waiting.empty()) {
      Watch(worker);
    }
    callback({Kind::kRead, 0, {}, 0, std::exchange(stream.events, 0)});
  }

  const Options o_;
  Client& client_;
  int64_t first_ = 1;
  int64_t last_ = 0;
  std::vector<Stream> streams_;
};

}  // namespace

std::unique_ptr<Caller> MakeStreamCaller(const Options& options, Client& client) {
  if (options.work == "lease-keepalive") {
    return std::make_unique<KeepAliveCaller>(options, client);
  }
  if (options.work == "watch-catch-up") {
    return std::make_unique<CatchUpCaller>(options, client);
  }
  return nullptr;
}

}  // namespace mainstay::bench
