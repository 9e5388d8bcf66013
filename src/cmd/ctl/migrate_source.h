// MigrationSource: one member of the cluster that `mainstayctl migrate` copies, etcd 3.4 or later.
//
// Invariants  I1 all calls go to one member, so after Head() its snapshot and its list of leases
//                show everything that the cluster had acknowledged.
// Threads     One.
// Errors      The client library's.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/common/status.h"
#include "base/env/clock.h"
#include "base/env/file_system.h"
#include "mainstay/client.h"

namespace mainstay::cli {

// Limits each call, and during the hand-over all calls together.
struct CallBudget {
  std::chrono::nanoseconds each{};
  MonoTime end = kNever;

  client::CallOptions Next(std::chrono::nanoseconds extra = {}) const {
    return {.timeout = std::clamp<std::chrono::nanoseconds>(
                end - SystemClock().Now(), std::chrono::nanoseconds(1), each + extra)};
  }
};

class MigrationSource {
 public:
  // REQUIRES: `options` has one endpoint; `budget` outlives this.
  static StatusOr<MigrationSource> Connect(client::Options options, const CallBudget& budget);

  client::Client& client() { return *client_; }
  uint64_t cluster_id() const { return status_.header().cluster_id(); }
  const std::string& version() const { return status_.version(); }
  // What a member may take to hash a database of this size.
  std::chrono::seconds hash_time() const;

  // The cluster's revision, read linearizably.
  StatusOr<int64_t> Head();
  // The compacted revision if that is above both `known` and 1, else `known`.
  StatusOr<int64_t> CompactRevision(int64_t known);
  StatusOr<bool> HasAuthState(uint64_t revision, bool enabled);
  // Fetches a snapshot from `member` into a file in `dir` that has no name, and checks its digest.
  // `member` is client(), or a member of the new cluster. The timeout follows the source's size.
  StatusOr<std::unique_ptr<File>> Snapshot(client::Client& member, const std::string& dir);

  StatusOr<std::vector<etcdserverpb::AlarmMember>> Alarms();
  // Raises the CORRUPT alarm in the name of `id`, and sees that a write is refused.
  Status Close(uint64_t id);
  Status Disarm(uint64_t id);

 private:
  MigrationSource(client::Options options, const CallBudget& budget)
      : options_(std::move(options)), budget_(&budget) {}
  StatusOr<etcdserverpb::RangeResponse> ReadAt(int64_t revision);
  StatusOr<uint64_t> AuthRevisionFromMetrics();
  Status ChangeAlarm(uint64_t id, etcdserverpb::AlarmRequest::AlarmAction action);

  client::Options options_;
  const CallBudget* budget_;
  std::unique_ptr<client::Client> client_;
  etcdserverpb::StatusResponse status_;
};

}  // namespace mainstay::cli
