// Services: the table of all methods, what they share, and the gate that every call passes.
//
// Role        One per process. main makes it from a started server; the transports (grpc_handler.h,
//             api/http/gateway.h) look methods up and begin calls.
// Threads     Find(), FindRoute(): any. Begin(): the call's loop.
// Ownership   Borrows what Params names; all of it outlives this.
// Sources     etcd: server/etcdserver/api/v3rpc/interceptor.go.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/flat_hash_map.h"

#include "api/rpc/call.h"
#include "api/rpc/call_queue.h"
#include "api/rpc/loop.h"
#include "api/rpc/method.h"
#include "api/rpc/request_log.h"
#include "base/common/metrics.h"
#include "base/common/status.h"
#include "base/common/work_control.h"
#include "base/env/byte_stream.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "member/server/server.h"

namespace mainstay::rpc {

// The whole state as an etcd snapshot's database image, without its checksum trailer; ends with an
// error as soon as `control` cancels it. Called and read on the pool.
using SnapshotOpener = std::function<StatusOr<std::unique_ptr<ByteStream>>(
    server::PinnedState state, const WorkControl& control)>;

struct ServicesOptions {
  size_t txn_ops_max = 128;            // --max-txn-ops
  size_t request_bytes_max = 1572864;  // --max-request-bytes
  bool extensive_metrics = false;      // --metrics=extensive
  bool client_certificates = false;    // --client-cert-auth: they say who a client is
  // A message or snapshot is read ahead of what was written by at most so much.
  size_t read_ahead_bytes_max = 512 << 10;
  // A range answer up to this is sent in one piece.
  size_t whole_response_bytes_max = 256 << 10;
  // etcd's: more, and the call ends with ResourceExhausted. A gRPC message holds 2^32 - 1 at most.
  size_t response_bytes_max = INT32_MAX;
  // How often a range that is being sent is looked at: if a compaction waits for it and its client
  // hardly reads, it ends.
  std::chrono::nanoseconds slow_range_period = std::chrono::seconds(30);
  // After so many such periods in a row, the range ends however fast its client reads.
  int slow_range_periods_max = 10;
  // The same for snapshots, always: each keeps what is removed meanwhile on the disk. And how many
  // there may be.
  std::chrono::nanoseconds slow_snapshot_period = std::chrono::minutes(5);
  size_t snapshots_max = 8;
  size_t slow_progress_bytes_min = 8 << 20;  // in a period
  // The requests that still wait in a queue after their clients have gone; see Call::Release().
  size_t abandoned_bytes_max = 128 << 20;
  RequestLogOptions log{};
};

// Instruments that are no method's own.
struct ServicesMetrics {
  Counter* sent_bytes = nullptr;
  Counter* received_bytes = nullptr;
  Counter* watch_receive_failures = nullptr;
  Counter* watch_send_failures = nullptr;
  Histogram* watch_send_events = nullptr;  // one hand-over of a stream's messages to its connection
  Histogram* watch_send_per_event = nullptr;  // its share of one message
  Histogram* snapshot_seconds = nullptr;      // as long as the state is held
  Counter* keep_alive_receive_failures = nullptr;
  Counter* keep_alive_send_failures = nullptr;
  Counter* slow_readers_ended = nullptr;
};

// Labels `type` of etcd_server_request_duration_seconds that reads have; the server observes those
// of writes.
enum class ReadType : uint8_t { kRange, kReadonlyTxn, kCount };

// Why a member does not serve while Services::starting() is set.
inline constexpr std::string_view kStartingText =
    "mainstay: this member has not caught up with a quorum since it started";

class Services {
 public:
  struct Params {
    ServicesOptions options;
    server::Server& server;
    Clock& clock;
    // As server::Environment's.
    WorkPool& pool;
    // Answers too long for one piece: many of them must not hold up writes.
    WorkPool& long_response_pool;
    WorkPool& maintenance_pool;
    MetricRegistry& metrics;
    SnapshotOpener open_snapshot;
  };
  explicit Services(Params params);
  Services(const Services&) = delete;
  Services& operator=(const Services&) = delete;
  ~Services();

  // By path, "/etcdserverpb.KV/Range". Null: no such method.
  const Method* Find(std::string_view path) const;
  // By the gateway's HTTP path, "/v3/kv/range".
  const Method* FindRoute(std::string_view path) const;
  const std::vector<Method>& methods() const { return methods_; }
  // A method that is not in the table needs this before its first call.
  void MakeMethodMetrics(const Method& method);

  // The gate, in etcd's order: learner, client-api-version, hasleader. A unary call then waits for
  // its message; a stream gets its handler. A refused call is finished at once.
  void Begin(const CallPtr& call);

  // While this is set, the member accepts connections although it is not ready. It then serves only
  // Status, a serializable MemberList and the standard gRPC services. Any thread.
  void set_starting(bool starting) { starting_.store(starting); }
  bool starting() const { return starting_.load(std::memory_order_relaxed); }
  // Returns true if starting() is set and `method` is not served then.
  bool RefusesWhileStarting(const Method& method) const {
    // MemberList refuses a linearizable request itself.
    return starting() && !method.served_without_store && method.name != "MemberList";
  }
  // Ends `call` with an Unavailable error that says that the request had no effect.
  static void FinishAsNotReady(Call& call);

  server::Server& server() { return p_.server; }
  Clock& clock() { return p_.clock; }
  WorkPool& pool() { return p_.pool; }
  WorkPool& long_response_pool() { return p_.long_response_pool; }
  WorkPool& maintenance_pool() { return p_.maintenance_pool; }
  MetricRegistry& metric_registry() { return p_.metrics; }
  const ServicesOptions& options() const { return p_.options; }
  const SnapshotOpener& open_snapshot() const { return p_.open_snapshot; }
  ServicesMetrics& metrics() { return metrics_; }
  RequestLog& request_log() { return request_log_; }
  // Hashing a password takes tens of milliseconds. One at a time leaves the pool to readers.
  CallQueue& passwords() { return passwords_; }
  // Each list of a lease's keys is a copy of all of them, made before any budget can count it.
  CallQueue& lease_key_lists() { return lease_key_lists_; }
  // The sum that ServicesOptions::abandoned_bytes_max limits. A call may outlive this object.
  const std::shared_ptr<std::atomic<size_t>>& abandoned_bytes() const { return abandoned_bytes_; }
  void ObserveRead(ReadType type, bool success, MonoTime started);
  // The right to make a snapshot, until the last copy goes (any thread); null if all are given
  // away.
  std::shared_ptr<void> ReserveSnapshotSlot();

 private:
  Error CheckGate(Call& call, bool stream);
  // True if the client logged in through another member, perhaps a moment ago.
  bool MustCatchUp(const Call& call);
  void Start(const CallPtr& call);
  void MakeMetrics();

  Params p_;
  std::vector<Method> methods_;
  std::vector<std::once_flag> used_;  // of each method with metrics_on_use
  absl::flat_hash_map<absl::string_view, const Method*> by_path_;
  absl::flat_hash_map<absl::string_view, const Method*> by_route_;
  std::atomic<bool> starting_{false};
  ServicesMetrics metrics_;
  CallQueue passwords_{/*running_max=*/1, /*waiting_max=*/1000};
  CallQueue lease_key_lists_{/*running_max=*/4, /*waiting_max=*/10'000};
  const std::shared_ptr<std::atomic<size_t>> abandoned_bytes_ =
      std::make_shared<std::atomic<size_t>>(0);
  RequestLog request_log_{p_.options.log, p_.clock, p_.metrics};
  Counter* ranges_ = nullptr;
  Histogram* range_seconds_[2] = {};
  Histogram* read_seconds_[static_cast<size_t>(ReadType::kCount)][2] = {};
  // Its own owner: a step on the pool may end after this.
  const std::shared_ptr<std::atomic<size_t>> snapshots_ = std::make_shared<std::atomic<size_t>>(0);
};

}  // namespace mainstay::rpc
