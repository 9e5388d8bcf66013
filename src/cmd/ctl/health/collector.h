// FactCollector calls the Admin methods whose responses the checks judge (doctor_checks.h).
//
// Threads     The methods block, and are thread-safe.
// Limits      Each call waits at most --command-timeout. A collector waits about two seconds for a
//             listing of the newest backup, and reuses the result for up to 30 seconds.
#pragma once

#include <optional>

#include "base/common/mutex.h"
#include "base/env/clock.h"
#include "cmd/ctl/health/doctor_checks.h"
#include "cmd/session/session.h"

namespace mainstay::cmd {

// The number of rows to request from each method that returns a list.
inline constexpr int kDiagnosedRowsMax = 1000;

class FactCollector {
 public:
  // `cluster` must outlive this object.
  explicit FactCollector(const ConnectedSession& cluster) : to_(cluster) {}

  // Returns the facts. Fails only if the endpoint cannot report the cluster's status.
  StatusOr<ClusterFacts> Collect(const DiagnosticsRequest& diagnostics = {});

 private:
  // The last result of a listing, which may be a failure.
  struct Listing {
    MemberBackups reader{};
    StatusOr<BackupListing> result{};
    MonoTime expires{0};
  };

  BackupFacts CollectBackups();
  Listing ListNewest(const MemberBackups& reader) const;

  const ConnectedSession& to_;
  Mutex mu_;
  Listing listing_ ABSL_GUARDED_BY(mu_);
};

// Returns a new request that makes `reader` list the backup target.
BackupListRequest NewListRequest(const MemberBackups& reader, bool current_only);
// Returns the result of such a request as BackupFacts::listing defines it, or nullopt if `response`
// has no result yet.
std::optional<StatusOr<BackupListing>> ListingIn(const BackupResponse& response);

}  // namespace mainstay::cmd
