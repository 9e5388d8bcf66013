// The workloads whose requests are not single calls: lease-keepalive, watch-catch-up and paged-list.
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <utility>

#include "base/common/coding.h"
#include "tests/bench/load/caller.h"
#include "tests/bench/load/requests.h"
#include "tests/bench/responses.h"

namespace mainstay::bench {
namespace {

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
      callback({0, {}, m.size(), 0});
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

// Gives each worker its own watch stream. Each request is a watch with prev_kv that replays the last
// --keys revisions. The store's last revision must have changed a key with the prefix.
class CatchUpCaller : public Caller {
 public:
  CatchUpCaller(const Options& options, Client& client) : o_(options), client_(client) {}

  void Prepare() override {
    streams_.resize(static_cast<size_t>(o_.workers()));
    std::string get;
    AppendBytesField(&get, field::range::kKey, o_.prefix);
    last_ = HeaderRevision(CallAndWait(client_, kRange, get));
    if (last_ <= o_.keys) {
      Die("the store has fewer revisions than --keys");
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
    uint64_t bytes = 0;
    // The callbacks of this worker's requests, oldest first. Only the oldest request has an open
    // watch. The others wait until it has finished.
    std::deque<Done> waiting;
  };

  void Watch(int worker) {
    Stream& stream = streams_[static_cast<size_t>(worker)];
    std::string create;
    AppendBytesField(&create, 1, o_.prefix);
    AppendBytesField(&create, 2, PrefixEnd(o_.prefix));
    AppendVarintField(&create, 3, static_cast<uint64_t>(last_ - o_.keys + 1));
    AppendVarintField(&create, 6, 1);  // WatchCreateRequest.prev_kv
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
    std::string_view event;
    for (WireReader r(m); r.Next();) {
      if (r.field() == field::watch_response::kCreated) {
        stream.watch_id = Find(m, field::watch_response::kWatchId).varint();
      } else if (r.field() == field::watch_response::kCompactRevision) {
        Die("the revisions to replay have been compacted");
      } else if (r.field() == field::watch_response::kEvents) {
        event = r.bytes();
        ++stream.events;
      }
    }
    stream.bytes += m.size();
    if (ModRevision(Find(event, field::event::kKv).bytes()) >= last_) {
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
    callback({0, {}, std::exchange(stream.bytes, 0), std::exchange(stream.events, 0)});
  }

  const Options o_;
  Client& client_;
  int64_t last_ = 0;
  std::vector<Stream> streams_;
};

// Each request reads all keys with the prefix at one revision, in pages of --limit keys.
class PagedListCaller : public Caller {
 public:
  PagedListCaller(const Options& options, Client& client) : o_(options), client_(client) {}

  void Prepare() override {}

  void Start(int worker, Done done) override {
    NextPage(std::make_shared<List>(List{worker % o_.connections, std::move(done), o_.prefix}));
  }

 private:
  struct List {
    int connection = 0;
    Done done;
    std::string from;  // The start of the next page. It is empty after the last page.
    int64_t revision = 0;
    uint64_t bytes = 0;
  };

  void NextPage(const std::shared_ptr<List>& list) {
    std::string request = RangeFrom(std::exchange(list->from, ""), o_);
    AppendVarintField(&request, field::range::kRevision, static_cast<uint64_t>(list->revision));
    Call& call = client_.Start(list->connection, kRange, request);
    call.on_message = [list](std::string_view page) {
      list->revision = list->revision != 0 ? list->revision : HeaderRevision(page);
      std::string_view last;
      for (WireReader r(page); r.Next();) {
        last = r.field() == field::range_response::kKvs ? r.bytes() : last;
      }
      if (Find(page, field::range_response::kMore).varint() != 0) {
        list->from = std::string(Find(last, field::key_value::kKey).bytes()) + '\0';
      }
    };
    call.on_done = [this, list](Call& ended) {
      list->bytes += ended.response_bytes;
      if (ended.grpc_status != 0 || list->from.empty()) {
        list->done({ended.grpc_status, ended.grpc_message, list->bytes, 0});
      } else {
        NextPage(list);
      }
    };
  }

  const Options o_;
  Client& client_;
};

}  // namespace

std::unique_ptr<Caller> MakeStreamCaller(const Options& options, Client& client) {
  if (options.work == "lease-keepalive") {
    return std::make_unique<KeepAliveCaller>(options, client);
  }
  if (options.work == "watch-catch-up") {
    return std::make_unique<CatchUpCaller>(options, client);
  }
  if (options.work == "paged-list") {
    return std::make_unique<PagedListCaller>(options, client);
  }
  return nullptr;
}

}  // namespace mainstay::bench
