// MigrationSource is the client for one member of the cluster that `mainstayctl migrate` copies.
// The member runs Mainstay, or etcd 3.4 or later.
//
// Invariants  I1 All calls go to the same member. After the linearizable read in Head(), that
//                member's snapshot and lease list therefore include every write that the cluster
//                had acknowledged.
// Threads     MigrationSource is not thread-safe.
// Errors      Errors from the client library are passed on.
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

// The time limits for the calls of a migration.
struct CallBudget {
  std::chrono::nanoseconds each{};  // Timeout of each call.
  // A deadline for all calls together. At the end of the migration, client writes on the source
  // cluster are blocked while the last changes are copied. The deadline is set only then, and
  // limits that outage to --max-pause.
  MonoTime end = kNever;

  // Returns options for the next call. Its timeout is `each` plus `extra`, but does not extend past
  // `end`.
  client::CallOptions Next(std::chrono::nanoseconds extra = {}) const {
    return {.timeout = std::clamp<std::chrono::nanoseconds>(
                end - SystemClock().Now(), std::chrono::nanoseconds(1), each + extra)};
  }
};

class MigrationSource {
 public:
  // Connects to the single endpoint in `options`, and checks that it can serve a linearizable read.
  // `budget` must outlive the result.
  static StatusOr<MigrationSource> Connect(client::Options options, const CallBudget& budget);

  client::Client& client() { return *client_; }
  uint64_t cluster_id() const { return status_.header().cluster_id(); }
  const std::string& version() const { return status_.version(); }
  // Returns an estimate of how long a HashKV call takes, based on the source's database size.
  // Callers add it to the call's timeout.
  std::chrono::seconds hash_time() const;

  // Returns the cluster's current revision, using a linearizable read.
  StatusOr<int64_t> Head();
  // Returns the revision at which the source was last compacted. `known` is the latest compaction
  // revision that the caller knows of. The result is `known` if there is no newer compaction. A
  // compaction at revision 1 is not detected.
  StatusOr<int64_t> CompactRevision(int64_t known);
  // Returns true if the source cluster has the auth revision `revision`, and has authentication on
  // or off as `enabled` says. The migration uses this to detect that its copy of the users and
  // roles is outdated.
  StatusOr<bool> HasAuthState(uint64_t revision, bool enabled);
  // Downloads a snapshot into an unlinked temporary file in `dir`, and verifies its digest. The
  // client `member` may be connected to either the source cluster or the new cluster. The timeout
  // grows with the source's database size.
  StatusOr<std::unique_ptr<File>> Snapshot(client::Client& member, const std::string& dir);

  // Returns the active alarms of the source cluster.
  StatusOr<std::vector<etcdserverpb::AlarmMember>> Alarms();
  // Makes the source cluster reject client writes, and verifies that with a test write. etcd has no
  // read-only mode, so this method raises a CORRUPT alarm on purpose. `id` is the fake member ID
  // that identifies the alarm.
  Status Close(uint64_t id);
  // Clears the CORRUPT alarm with which Close(`id`) blocked writes, so that the source cluster
  // accepts writes again.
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
