// Keeps what the Admin service reports about clients: the statistics of each connection, and which
// connection uses which lease.
//
// Role        Every Call charges its ClientRecord. The handlers in api/admin
//             read the records when an operator asks.
// Threads     ClientTable is thread-safe. A ClientRecord is used only on its connection's event loop, so
//             a request takes no lock.
// Limits      A ClientRecord has about 350 bytes, and ends with its connection and its calls. The
//             clients of at most kLeaseUsesMax leases are known.
// Sources     docs/troubleshooting.md#what-do-the-clients-do.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string_view>
#include <utility>
#include <vector>

#include "api/rpc/call_trace.h"
#include "api/rpc/recent_traffic.h"
#include "base/common/metrics.h"
#include "base/common/mutex.h"
#include "base/common/types.h"
#include "base/env/clock.h"
#include "net/http/http.h"
#include "store/lease/lessor.h"

namespace mainstay::net {
class Server;
}

namespace mainstay::api {

inline constexpr size_t kLeaseUsesMax = 100'000;

// The statistics of one client connection.
class ClientRecord {
 public:
  // What the connection has used each second, on average, in about the last ten seconds.
  struct Rates {
    double requests = 0;
    double processor_seconds = 0;
  };

  // `certificate` is any object that must live as long as the record.
  ClientRecord(uint32_t id, const net::Peer& peer, std::shared_ptr<void> certificate);

  // Adds `usage`, which a call of `user` has caused at `now`. An empty `user` keeps the previous one.
  void Charge(std::string_view user, const CallUsage& usage, MonoTime now);
  // Changes the number of open streaming calls by `change`.
  void AddStreams(int change) { streams_ += change; }
  void set_agent(std::string_view agent) {
    agent_.Set(agent);
    has_agent_ = true;
  }
  // Remembers the topic of a revision read that another member has wanted (watch::ReadTopic).
  void set_read_topic(uint32_t topic) { read_topic_ = topic; }

  uint32_t id() const { return id_; }
  // Returns the CRC-32C of the client's IP address.
  uint32_t host() const { return host_; }
  uint32_t read_topic() const { return read_topic_; }
  bool has_agent() const { return has_agent_; }
  std::string_view agent() const { return agent_.view(); }
  std::string_view user() const { return user_.view(); }
  int64_t streams() const { return streams_; }
  const CallUsage& usage() const { return usage_; }
  MonoTime last_active() const { return last_active_; }
  Rates RecentRates(MonoTime now) const;

 private:
  // The value of `usage_` at an earlier time.
  struct Sample {
    MonoTime time;
    CallUsage usage{};
  };

  const uint32_t id_;
  const uint32_t host_;
  uint32_t read_topic_ = 0;
  bool has_agent_ = false;
  int64_t streams_ = 0;
  CallUsage usage_;
  MonoTime last_active_;
  Sample newer_, older_;
  ShortText user_, agent_;
  const std::shared_ptr<void> certificate_;
};

// The usage of all calls on one event loop. Only that event loop calls Add(). Any thread may call Read().
class LoopTotals {
 public:
  void Add(const CallUsage& usage);
  CallUsage Read() const;

 private:
  std::atomic<uint64_t> requests_{0}, responses_{0}, received_bytes_{0}, sent_bytes_{0},
      busy_ns_{0}, writes_{0};
};

// Says which connection granted or renewed a lease last, and when.
struct LeaseUse {
  uint32_t client_id = 0;
  MonoTime time{};
  ShortText address{}, user{};
};

class ClientTable {
 public:
  // Registers the metrics mainstay_client_certificate_*.
  ClientTable(Clock& clock, MetricRegistry& metrics);

  // Sets the server whose connections VisitConnections() covers. Call this before the member starts.
  void set_server(net::Server* server) { server_ = server; }
  // Like net::Server::VisitConnections(), and also passes each connection's record. It visits nothing
  // if there is no server.
  void VisitConnections(std::function<bool(const net::Peer&, const ClientRecord&)> visit);
  // Returns the record of a connection, and creates it if necessary. Call this on the connection's
  // event loop.
  std::shared_ptr<ClientRecord> RecordOf(const net::Peer& peer);

  // Returns the counters for a new event loop, which Totals() includes from now on.
  std::shared_ptr<LoopTotals> NewLoopTotals();
  // Returns the usage of all calls since the member started.
  CallUsage Totals() const;
  // Returns the counters for a new event loop, which Traffic() includes from now on.
  std::shared_ptr<RecentTraffic> NewLoopTraffic(std::shared_ptr<const KeySchema> schema);
  // Returns the reads and writes of all event loops, in the periods that overlap the last `window`.
  // REQUIRES: window <= RecentTraffic::kWindowMax.
  TrafficCounts Traffic(std::chrono::seconds window) const;

  // Records that the connection `client_id` has granted or renewed `lease`. From time to time, this also
  // forgets the leases that `lessor` no longer has. A new lease is not recorded while the table is full.
  void NoteLeaseUse(LeaseId lease,
                    uint32_t client_id,
                    const CallSubject& subject,
                    const lease::Lessor& lessor);
  // Returns the recorded leases by ID. Some of them may no longer exist.
  std::vector<std::pair<int64_t, LeaseUse>> LeaseUses() const;

 private:
  // The expiry times of the connected clients' certificates.
  struct Expiries {
    Mutex mu;
    std::multiset<int64_t> times ABSL_GUARDED_BY(mu);
    std::multiset<int64_t> due ABSL_GUARDED_BY(mu);  // See ClientRenewalDue().
  };
  // Adds the certificate of `peer` to the metrics until the result is destroyed.
  std::shared_ptr<void> TrackCertificate(const net::Peer& peer);

  Clock& clock_;
  const MonoTime started_ = clock_.Now();
  net::Server* server_ = nullptr;
  std::atomic<uint32_t> next_number_;
  // This is a shared_ptr because the metric and the records may outlive the table.
  const std::shared_ptr<Expiries> expiries_ = std::make_shared<Expiries>();
  mutable Mutex mu_;
  std::vector<std::shared_ptr<LoopTotals>> totals_ ABSL_GUARDED_BY(mu_);
  std::vector<std::shared_ptr<RecentTraffic>> traffic_ ABSL_GUARDED_BY(mu_);
  std::map<int64_t, LeaseUse> lease_uses_ ABSL_GUARDED_BY(mu_);
  int64_t swept_lease_ ABSL_GUARDED_BY(mu_) = 0;  // The last lease that was checked for existence.
};

}  // namespace mainstay::api
