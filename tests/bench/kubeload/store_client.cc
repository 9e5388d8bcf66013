#include "tests/bench/kubeload/store_client.h"

#include <algorithm>
#include <cstdio>

#include "tests/bench/messages.h"

namespace mainstay::bench {
namespace {

constexpr int kClientsPerApiServer = 58;  // One for each watch, for Events and for master leases.
constexpr int kWatchesPerApiServer = 56;
// An API server attaches up to 1,000 Events to one lease, for up to a minute.
constexpr int kEventsPerLease = 1000;
constexpr double kLeaseReuseSeconds = 60;
constexpr int64_t kListPageKeys = 10'000;
constexpr auto kRetryPause = std::chrono::milliseconds(100);

constexpr std::string_view kCompact = "/etcdserverpb.KV/Compact";
constexpr std::string_view kRangeStream = "/etcdserverpb.KV/RangeStream";

// Returns the number of the etcd client through which an API server reaches a resource.
int EtcdClientOf(int api_server, int resource) {
  return api_server * kClientsPerApiServer + resource;
}

// Returns whether a fault can explain the gRPC status. NotFound means that a lease has expired.
bool IsTransient(int status) {
  constexpr int kDeadlineExceeded = 4, kNotFound = 5, kResourceExhausted = 8, kUnavailable = 14;
  return status == kDeadlineExceeded || status == kNotFound || status == kResourceExhausted ||
         status == kUnavailable;
}

Proto ChangeOperation(const Request& request, int64_t lease) {
  Proto change;
  change.Text(field::put::kKey, request.key);
  if (request.type == Request::kWrite) {
    change.Text(field::put::kValue, request.value);
  }
  if (lease != 0) {
    change.Int(field::put::kLease, lease);
  }
  const uint32_t kind = request.type == Request::kWrite ? field::op::kPut : field::op::kDeleteRange;
  return Proto().Message(kind, change);
}

// Returns the transaction by which an API server creates, updates or deletes an object.
Proto GuardedWrite(const Request& request,
                   int64_t expected_revision,
                   int64_t lease,
                   bool reads_on_conflict) {
  Proto txn = GuardedTxn(request.key, expected_revision, ChangeOperation(request, lease));
  for (const Request& companion : request.companions) {
    txn.Message(field::txn::kSuccess, ChangeOperation(companion, lease));
  }
  if (reads_on_conflict) {
    txn.Message(field::txn::kFailure, GetOperation(request.key));
  }
  return txn;
}

}  // namespace

StoreClient::StoreClient(const std::vector<int>& ports,
                         const TlsFiles& tls,
                         const MixOptions& mix,
                         bool endures)
    : members_(static_cast<int>(ports.size())),
      api_servers_(mix.api_servers),
      endures_(endures),
      streams_lists_(mix.kubernetes >= 37),
      watches_prev_kv_(mix.kubernetes < 38),
      reads_from_cache_(mix.kubernetes >= 38 && !mix.encrypted),
      client_(ports[0], tls, 0),
      turns_(static_cast<size_t>(api_servers_) * kClientsPerApiServer) {
  for (size_t i = 0; i < turns_.size(); ++i) {
    for (const int port : ports) {
      client_.Connect(port);
    }
    Poll({});
  }
  ReplaceEventLeases(mix.event_ttl);
}

void StoreClient::ReplaceEventLeases(int64_t ttl) {
  for (int server = 0; server < api_servers_; ++server) {
    Grant(server, kEvents, ttl, [this, server](int64_t id) { event_leases_[server] = {.id = id}; });
  }
  while (in_flight() > 0) {
    Poll(std::chrono::seconds(1));
  }
}

void StoreClient::Poll(Clock::duration timeout) {
  while (!retries_.empty() && retries_.front().first <= Clock::now()) {
    retries_.front().second();
    retries_.pop_front();
  }
  client_.RunOnce(std::min(timeout, caches_.RunTimers()));
}

bool StoreClient::ReadsFromCache(Resource resource) const {
  return reads_from_cache_ && IsWatched(resource);
}

void StoreClient::AwaitCache(const Request& request, int64_t revision, std::function<void()> then) {
  if (ReadsFromCache(request.resource) && watches_ > 0) {
    caches_.Await(EtcdClientOf(request.api_server, request.resource), revision, std::move(then));
  } else {
    then();
  }
}

int StoreClient::ConnectionOf(int api_server, int resource, int member) const {
  return EtcdClientOf(api_server, resource) * members_ + member % members_;
}

Call& StoreClient::Invoke(int api_server,
                          int resource,
                          std::string_view method,
                          const Proto& message,
                          OnResponse on_response,
                          std::function<void()> on_failure,
                          std::function<void()> retry) {
  if (endures_ && !retry) {
    retry = [=, this] { Invoke(api_server, resource, method, message, on_response, on_failure); };
  }
  int& turn = turns_[static_cast<size_t>(EtcdClientOf(api_server, resource))];
  turn = (turn + 1) % members_;
  ++in_flight_;
  Call& call = client_.Start(ConnectionOf(api_server, resource, turn), method, message.bytes());
  call.on_message = std::move(on_response);
  call.on_done = [this, method, on_failure = std::move(on_failure),
                  retry = std::move(retry)](Call& ended) {
    --in_flight_;
    if (endures_ && IsTransient(ended.grpc_status)) {
      if (++results_.retries == 1) {
        results_.error = ended.grpc_message;
      }
      retries_.emplace_back(Clock::now() + kRetryPause, retry);
    } else if (ended.grpc_status != 0) {
      Fail(results_.failed, std::string(method) + " failed: " + ended.grpc_message);
      if (on_failure) {
        on_failure();
      }
    }
  };
  return call;
}

void StoreClient::Grant(int api_server,
                        Resource resource,
                        int64_t ttl,
                        std::function<void(int64_t)> then) {
  Invoke(
      api_server, resource, kLeaseGrant, Proto().Int(1, ttl),
      [then](std::string_view response) { then(Find(response, field::lease_response::kId).i64()); },
      [then] { then(0); });
}

void StoreClient::Send(Request request, Clock::time_point due) {
  results_.delays.Record(Microseconds(Clock::now() - due));
  if (request.type == Request::kGet) {
    Get(request, due);
    return;
  }
  Key& key = keys_[request.key];
  key.writes.push_back({std::move(request), due});
  if (key.writes.size() == 1) {
    Begin(key);
  }
}

void StoreClient::Get(const Request& request, Clock::time_point due) {
  std::string key = request.key;
  if (ReadsFromCache(request.resource)) {
    // The prefix without its slash is no object's key, so the response has only the revision.
    key = Prefix(request.resource);
    key.pop_back();
  }
  Invoke(request.api_server, request.resource, kRange,
         Proto().Text(field::range::kKey, key).Int(field::range::kLimit, 1),
         [this, request, due](std::string_view response) {
           AwaitCache(request, HeaderRevision(response),
                      [this, due] { results_.reads.Record(Microseconds(Clock::now() - due)); });
         });
}

// Gets the lease that the key's first write needs, if any, and then commits the write.
void StoreClient::Begin(Key& key) {
  Write& write = key.writes.front();
  const Request& request = write.request;
  SharedLease& shared = event_leases_[request.api_server];
  bool needs_grant = request.resource == kMasterLeases;
  if (request.resource == kEvents) {
    write.lease = shared.id;
    const double reuse = std::min(kLeaseReuseSeconds, static_cast<double>(request.ttl) / 3);
    const int64_t events = 1 + std::ssize(request.companions);
    shared.uses += events;
    if (shared.uses > kEventsPerLease || request.at - shared.granted_at > reuse || write.repeated) {
      shared = {.id = shared.id, .uses = events, .granted_at = request.at};
      needs_grant = true;
    }
  }
  if (!needs_grant) {
    Commit(key);
    return;
  }
  Grant(request.api_server, request.resource, request.ttl,
        [this, &key, &write, &shared](int64_t id) {
          write.lease = id;
          if (write.request.resource == kEvents) {
            shared.id = id;
          }
          Commit(key);
        });
}

void StoreClient::Commit(Key& key) {
  Write& write = key.writes.front();
  Request& request = write.request;
  request.stale = request.stale && key.revision != 0;
  const bool reads_on_conflict =
      write.repeated || (key.revision != 0 && !ReadsFromCache(request.resource));
  Invoke(
      request.api_server, request.resource, kTxn,
      GuardedWrite(request, key.revision - (request.stale ? 1 : 0), write.lease, reads_on_conflict),
      [this, &key](std::string_view response) { OnCommit(key, response); },
      [this, &key] { Finish(key); },
      [this, &key] {
        key.writes.front().repeated = true;
        Begin(key);
      });
}

void StoreClient::OnCommit(Key& key, std::string_view response) {
  Write& write = key.writes.front();
  Request& request = write.request;
  const bool deleted = request.type == Request::kDelete;
  bool succeeded = Find(response, field::txn_response::kSucceeded).varint() != 0;
  int64_t revision = HeaderRevision(response);
  if (!succeeded && write.repeated && !request.stale) {
    // Each key has one writer, so a newer version must come from an earlier attempt of this write.
    const std::string_view current = CurrentKeyValue(response);
    revision = deleted ? revision : ModRevision(current);
    succeeded =
        revision > key.revision && Find(current, field::key_value::kValue).bytes() == request.value;
  }
  // The key of a master lease expires if the run pauses between the preload and the measurement.
  const bool expired = !succeeded && request.resource == kMasterLeases && key.revision != 0;
  if (!succeeded && (request.stale || expired)) {
    key.revision = request.stale ? key.revision : 0;
    request.stale = false;
    AwaitCache(request, revision, [this, &key] { Commit(key); });
    return;
  }
  if (!succeeded || request.stale) {
    Fail(results_.wrong, "the compare of " + request.key + " had the wrong result");
    Finish(key);
    return;
  }
  revision_ = std::max(revision_, revision);
  results_.writes.Record(Microseconds(Clock::now() - write.due));
  if (watches_ > 0 && IsWatched(request.resource)) {
    Match(request.key, revision, {request.value.size(), watches_prev_kv_ ? key.revision : 0},
          write.due);
  }
  key.revision = deleted ? 0 : revision;
  Finish(key);
}

void StoreClient::Finish(Key& key) {
  const Request request = std::move(key.writes.front().request);
  key.writes.pop_front();
  if (!key.writes.empty()) {
    Begin(key);
  } else if (request.resource == kEvents || key.revision == 0) {
    keys_.erase(request.key);
  }
}

void StoreClient::Compact(int64_t revision) {
  constexpr std::string_view kKey = "compact_rev_key";
  Proto put;
  put.Text(field::put::kKey, kKey).Text(field::put::kValue, std::to_string(revision));
  Proto txn;
  txn.Message(
      field::txn::kCompare,
      Proto().Text(field::compare::kKey, kKey).Int(field::compare::kVersion, compactions_begun_++));
  txn.Message(field::txn::kSuccess, Proto().Message(field::op::kPut, put));
  txn.Message(field::txn::kFailure, GetOperation(kKey));
  const OnResponse on_compacted = [this](std::string_view) { ++results_.compactions; };
  Invoke(0, kMasterLeases, kTxn, txn, [this, revision, on_compacted](std::string_view) {
    // As in an API server, a compaction that fails is left to the next one.
    Invoke(0, kMasterLeases, kCompact, Proto().Int(1, revision), on_compacted, nullptr, [] {});
  });
}

void StoreClient::List(int api_server,
                       Resource resource,
                       std::function<void(std::string_view)> visit,
                       std::function<void()> done) {
  ListPage({api_server, resource, std::move(visit), std::move(done)}, Prefix(resource), 0);
}

void StoreClient::ListPage(const Listing& listing, const std::string& from, int64_t revision) {
  Proto page;
  page.Text(field::range::kKey, from)
      .Text(field::range::kRangeEnd, RangeEndOfPrefix(Prefix(listing.resource)));
  page.Int(field::range::kLimit, kListPageKeys).Int(field::range::kRevision, revision);
  struct Seen {
    int64_t revision = 0;
    std::string last_key{};
    bool more = false;
  };
  const auto seen = std::make_shared<Seen>(Seen{revision});
  const auto on_piece = [this, seen, visit = listing.visit](std::string_view piece) {
    seen->revision = seen->revision != 0 ? seen->revision : HeaderRevision(piece);
    for (WireReader reader(piece); reader.Next();) {
      if (reader.field() == field::range_response::kKvs) {
        ++results_.listed;
        seen->last_key = Find(reader.bytes(), field::key_value::kKey).bytes();
        visit(reader.bytes());
      } else if (reader.field() == field::range_response::kMore) {
        seen->more = reader.varint() != 0;
      }
    }
  };
  // Each message of a RangeStream holds one piece in its only field.
  const OnResponse on_chunk = [on_piece](std::string_view chunk) {
    on_piece(Find(chunk, 1).bytes());
  };
  Call& call = Invoke(listing.api_server, listing.resource, streams_lists_ ? kRangeStream : kRange,
                      page, streams_lists_ ? on_chunk : on_piece, nullptr,
                      [=, this] { ListPage(listing, from, revision); });
  call.in_pieces = !streams_lists_;
  call.on_done = [this, listing, seen, account = std::move(call.on_done)](Call& ended) {
    account(ended);
    if (ended.grpc_status == 0 && seen->more) {
      ListPage(listing, seen->last_key + '\0', seen->revision);
    } else if (ended.grpc_status == 0) {
      results_.lists.push_back({listing.resource, listing.began, Clock::now()});
      listing.done();
    }
  };
}

void StoreClient::Verify() {
  for (auto resource = kLeases; IsWatched(resource);
       resource = static_cast<Resource>(resource + 1)) {
    const auto stored = std::make_shared<std::map<std::string, int64_t>>();
    const auto add = [stored](std::string_view key_value) {
      stored->emplace(Find(key_value, field::key_value::kKey).bytes(), ModRevision(key_value));
    };
    List(0, resource, add, [this, stored, prefix = Prefix(resource)] {
      std::map<std::string, int64_t> acknowledged;
      for (const auto& [name, key] : keys_) {
        if (name.starts_with(prefix)) {
          acknowledged[name] = key.revision;
        }
      }
      if (*stored != acknowledged) {
        Fail(results_.wrong, "the keys in " + prefix + " differ from the acknowledged writes");
      }
    });
  }
}

void StoreClient::Watch() {
  for (int server = 0; server < api_servers_; ++server) {
    for (int resource = 0; resource < kClientsPerApiServer; ++resource) {
      if (resource >= kResourceCount || IsWatched(static_cast<Resource>(resource))) {
        OpenWatch(server, resource);
      }
    }
  }
  while (watches_ < api_servers_ * kWatchesPerApiServer) {
    Poll(std::chrono::seconds(1));
  }
}

void StoreClient::OpenWatch(int api_server, int resource) {
  const std::string prefix = resource < kResourceCount
                                 ? Prefix(static_cast<Resource>(resource))
                                 : "/registry/resource" + std::to_string(resource) + "/";
  Proto create = PrefixRange(prefix);
  // The further fields are start_revision, progress_notify and prev_kv.
  create.Int(3, revision_ == 0 ? 0 : revision_ + 1).Int(4, 1).Int(6, watches_prev_kv_ ? 1 : 0);
  const int connection = ConnectionOf(api_server, resource, api_server + resource);
  Call& call = client_.OpenStream(connection, kWatch, Proto().Message(1, create).bytes());
  const int cache = EtcdClientOf(api_server, resource);
  caches_.Add(cache, revision_, [this, connection, &call] {
    ++results_.progress_requests;
    client_.Send(connection, call, Proto().Message(3, Proto()).bytes());
  });
  // The watch must not get any further event at or below the revision `reached`.
  call.on_message = [this, cache, reached = revision_](std::string_view response) mutable {
    bool is_progress = true;
    for (WireReader reader(response); reader.Next();) {
      if (reader.field() == field::watch_response::kCanceled) {
        Die("the server canceled a watch");
      } else if (reader.field() == field::watch_response::kCreated) {
        ++watches_;
        is_progress = false;
      } else if (reader.field() == field::watch_response::kEvents) {
        OnEvent(reader.bytes(), &reached);
        is_progress = false;
      }
    }
    reached = is_progress ? std::max(reached, HeaderRevision(response)) : reached;
    caches_.Advance(cache, reached);
  };
}

void StoreClient::OnEvent(std::string_view event, int64_t* watch_revision) {
  const std::string_view key_value = Find(event, field::event::kKv).bytes();
  const int64_t revision = ModRevision(key_value);
  if (revision <= *watch_revision) {
    Fail(results_.wrong,
         "the event at revision " + std::to_string(revision) + " came late or twice");
    return;
  }
  *watch_revision = revision;
  Match(Find(key_value, field::key_value::kKey).bytes(), revision,
        {Find(key_value, field::key_value::kValue).bytes().size(),
         ModRevision(Find(event, field::event::kPrevKv).bytes())},
        std::nullopt);
}

void StoreClient::Match(std::string_view key,
                        int64_t revision,
                        Change change,
                        std::optional<Clock::time_point> due) {
  // A repeated delete cannot learn its own revision, so it goes by a negative hash of its key.
  const int64_t id = endures_ && change.first == 0
                         ? -static_cast<int64_t>(std::hash<std::string_view>()(key) >> 1)
                         : revision;
  Delivery& delivery = deliveries_.try_emplace(id, Delivery{change}).first->second;
  if (delivery.change != change) {
    Fail(results_.wrong,
         "an event at revision " + std::to_string(revision) + " differs from its write");
  }
  if (due) {
    delivery.due = due;
  } else {
    delivery.arrivals.push_back(Clock::now());
  }
  if (delivery.due && std::ssize(delivery.arrivals) == api_servers_) {
    for (const Clock::time_point arrival : delivery.arrivals) {
      results_.events.Record(Microseconds(arrival - *delivery.due));
    }
    deliveries_.erase(id);
  }
}

void StoreClient::Fail(uint64_t& counter, const std::string& reason) {
  if (!has_failed()) {
    std::fprintf(stderr, "kubeload: %s\n", reason.c_str());
  }
  ++counter;
}

}  // namespace mainstay::bench
