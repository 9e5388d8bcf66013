// The workloads whose requests are not single calls: lease-keepalive, watch-catch-up and paged-list.
#include <deque>
#include <utility>

#include "tests/bench/load/caller.h"
#include "tests/bench/messages.h"

namespace mainstay::bench {
namespace {

// Gives each worker its own lease, and its own stream on which it renews that lease.
class KeepAliveCaller : public Caller {
 public:
  KeepAliveCaller(const Options& options, Client& client) : o_(options), client_(client) {
    streams_.resize(static_cast<size_t>(o_.workers()));
    for (Stream& stream : streams_) {
      const std::string response = client_.CallAndWait(kLeaseGrant, Proto().Int(1, 3660).bytes());
      stream.renewal = Proto().Int(1, Find(response, field::lease_response::kId).i64()).Take();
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
    stream.call =
        &client_.OpenStream(connection, "/etcdserverpb.Lease/LeaseKeepAlive", stream.renewal);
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
  CatchUpCaller(const Options& options, Client& client) : o_(options), client_(client) {
    streams_.resize(static_cast<size_t>(o_.workers()));
    const std::string get = Proto().Text(field::range::kKey, o_.prefix).Take();
    last_ = HeaderRevision(client_.CallAndWait(kRange, get));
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
    int64_t watch_id = 0;
    uint64_t events = 0;
    uint64_t bytes = 0;
    // The callbacks of this worker's requests, oldest first. Only the oldest request has an open
    // watch. The others wait until it has finished.
    std::deque<Done> waiting;
  };

  void Watch(int worker) {
    Stream& stream = streams_[static_cast<size_t>(worker)];
    // The further fields are start_revision and prev_kv.
    const Proto create = PrefixRange(o_.prefix).Int(3, last_ - o_.keys + 1).Int(6, 1);
    const std::string request = Proto().Message(1, create).Take();
    const int connection = worker % o_.connections;
    if (stream.call != nullptr) {
      client_.Send(connection, *stream.call, request);
      return;
    }
    stream.call = &client_.OpenStream(connection, kWatch, request);
    stream.call->on_message = [this, worker](std::string_view m) { OnMessage(worker, m); };
  }

  void OnMessage(int worker, std::string_view m) {
    Stream& stream = streams_[static_cast<size_t>(worker)];
    std::string_view event;
    for (WireReader r(m); r.Next();) {
      if (r.field() == field::watch_response::kCreated) {
        stream.watch_id = Find(m, field::watch_response::kWatchId).i64();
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
    const std::string cancel = Proto().Message(2, Proto().Int(1, stream.watch_id)).Take();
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
    Proto request;
    request.Text(field::range::kKey, std::exchange(list->from, ""));
    request.Text(field::range::kRangeEnd, RangeEndOfPrefix(o_.prefix));
    request.Int(field::range::kLimit, o_.limit).Int(field::range::kRevision, list->revision);
    Call& call = client_.Start(list->connection, kRange, request.bytes());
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
