// StoreClient sends the requests of a Mix as the API servers would, and checks the results.
//
// Like a real API server, each one has a separate etcd client for each resource. Such a client has
// one connection to every member, uses them in turn, and holds the resource's watch on one of them.
// Not thread-safe.
#pragma once

#include <chrono>
#include <deque>
#include <list>
#include <unordered_map>
#include <utility>

#include "tests/bench/grpc_client.h"
#include "tests/bench/kubeload/mix.h"
#include "tests/bench/kubeload/watch_caches.h"
#include "tests/bench/latency.h"

namespace mainstay::bench {

struct FinishedList {
  Resource resource;
  Clock::time_point began, ended;
};

struct Results {
  // Latencies count from the time at which the request was due. A write includes any retry.
  LatencyHistogram writes, reads, events;
  // How long after it was due the generator took up each request. The latencies include this time.
  LatencyHistogram delays;
  uint64_t failed = 0;   // The number of requests that ended with an error.
  uint64_t wrong = 0;    // The number of wrong compare results and wrong events.
  uint64_t retries = 0;  // The number of requests that were repeated after an error.
  uint64_t compactions = 0;
  uint64_t progress_requests = 0;
  uint64_t listed = 0;  // The number of keys that lists have returned.
  std::vector<FinishedList> lists;
  std::string error;  // The message of the first error that led to a retry.
};

class StoreClient {
 public:
  // Connects to the members that listen on the loopback `ports`. If `endures` is true, the client
  // repeats requests that fail because of a fault.
  StoreClient(const std::vector<int>& ports,
              const TlsFiles& tls,
              const MixOptions& mix,
              bool endures);

  // Gives each API server a new lease for its next Events, and waits until the leases exist.
  void ReplaceEventLeases(int64_t ttl);
  // Opens all watches at the current revision, and waits until they exist. No request may be in
  // flight.
  void Watch();
  // Sends `request`. A write first waits for earlier writes of its key.
  void Send(Request request, Clock::time_point due);
  // Records `revision` in compact_rev_key, and then compacts to it.
  void Compact(int64_t revision);
  // Lists `resource` in pages at one revision, as an API server does to check its cache. Passes each
  // encoded key-value to `visit`, and then calls `done`.
  void List(
      int api_server,
      Resource resource,
      std::function<void(std::string_view)> visit = [](std::string_view) {},
      std::function<void()> done = [] {});
  // Lists the watched resources, and counts a result as wrong unless it has exactly the keys and
  // revisions of the acknowledged writes. No request may be in flight.
  void Verify();
  // Sends and receives, and waits up to `timeout` if nothing has arrived.
  void Poll(Clock::duration timeout);

  // Returns the results since the previous call.
  Results TakeResults() { return std::exchange(results_, {}); }
  // Returns whether the current results include an error or a wrong response.
  bool has_failed() const { return results_.failed + results_.wrong > 0; }
  // Returns the number of unfinished requests.
  int64_t in_flight() const { return in_flight_ + std::ssize(retries_) + caches_.waiting(); }
  // Returns the number of revisions whose write or events have not all been seen.
  size_t undelivered() const { return deliveries_.size(); }
  int64_t revision() const { return revision_; }

 private:
  struct Write {
    Request request;
    Clock::time_point due;
    int64_t lease = 0;
    bool repeated = false;  // If true, an earlier attempt failed, but may have been applied.
  };
  struct Key {
    int64_t revision = 0;     // The mod revision, or 0 if the key does not exist.
    std::list<Write> writes;  // The first one is in flight.
  };
  // What a write and its events must agree on: the size of the value and the previous revision.
  // That revision is 0 if the watches do not ask for prev_kv.
  using Change = std::pair<size_t, int64_t>;
  // One revision on its way to the watchers. Events can arrive before the write's response.
  struct Delivery {
    Change change;
    std::optional<Clock::time_point> due{};
    std::vector<Clock::time_point> arrivals{};
  };
  struct SharedLease {
    int64_t id = 0;
    int64_t uses = 0;
    double granted_at = 0;
  };
  struct Listing {
    int api_server;
    Resource resource;
    std::function<void(std::string_view)> visit;
    std::function<void()> done;
    Clock::time_point began = Clock::now();
  };
  using OnResponse = std::function<void(std::string_view)>;

  // Returns whether API servers take the resource's objects from their watches, not from the store.
  bool ReadsFromCache(Resource resource) const;
  // Calls `then` once the watch of the request's API server and resource has reached `revision`.
  void AwaitCache(const Request& request, int64_t revision, std::function<void()> then);
  void Get(const Request& request, Clock::time_point due);
  int ConnectionOf(int api_server, int resource, int member) const;
  // Calls `on_response` with the response, or `on_failure`, which may be null, after an error.
  // If the error is one to endure, calls `retry` a little later instead. By default, that sends the
  // same message again. Returns the call, which has not been sent yet.
  Call& Invoke(int api_server,
               int resource,
               std::string_view method,
               const Proto& message,
               OnResponse on_response,
               std::function<void()> on_failure = nullptr,
               std::function<void()> retry = nullptr);
  void Grant(int api_server, Resource resource, int64_t ttl, std::function<void(int64_t)> then);
  void ListPage(const Listing& listing, const std::string& from, int64_t revision);
  void Begin(Key& key);
  void Commit(Key& key);
  void OnCommit(Key& key, std::string_view response);
  void Finish(Key& key);
  void OpenWatch(int api_server, int resource);
  void OnEvent(std::string_view event, int64_t* watch_revision);
  // Records a write, which has a `due` time, or one of its events, which has none.
  void Match(std::string_view key,
             int64_t revision,
             Change change,
             std::optional<Clock::time_point> due);
  // Increments `counter`, and prints `reason` if this is the first failure.
  void Fail(uint64_t& counter, const std::string& reason);

  const int members_;
  const int api_servers_;
  const bool endures_;
  const bool streams_lists_;     // Kubernetes' feature gate EtcdRangeStream.
  const bool watches_prev_kv_;   // The opposite of WatchFromStorageWithoutPrevKV.
  const bool reads_from_cache_;  // ConsistentGetFromCache.
  Client client_;
  WatchCaches caches_;      // Numbered like the etcd clients.
  std::vector<int> turns_;  // For each etcd client, the member that got its last request.
  std::map<int, SharedLease> event_leases_;  // By API server.
  std::unordered_map<std::string, Key> keys_;
  std::unordered_map<int64_t, Delivery> deliveries_;
  std::deque<std::pair<Clock::time_point, std::function<void()>>> retries_;
  Results results_;
  int64_t compactions_begun_ = 0;
  int watches_ = 0;
  int64_t in_flight_ = 0;
  int64_t revision_ = 0;
};

}  // namespace mainstay::bench
