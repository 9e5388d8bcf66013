// StatusSource supplies the facts that the Admin service cannot get from the member, because they
// belong to the process around it. Examples are its flags, certificates and backups.
//
// Threads     Implementations must be thread-safe. Only FillDiagnostics() may block.
#pragma once

#include "proto/mainstay/backup.pb.h"
#include "proto/mainstay/diagnostics.pb.h"
#include "proto/mainstay/status.pb.h"

namespace mainstay::api::admin {

class StatusSource {
 public:
  virtual ~StatusSource() = default;
  // Sets the fields about certificates and backups in this member's part of ClusterStatus.
  virtual void FillReport(MemberReport& out) const = 0;
  // Fills in this member's part of Diagnostics. It runs on a worker pool.
  virtual void FillDiagnostics(const DiagnosticsRequest& request, MemberDiagnostics& out) const = 0;
  // Fills in this member's part of a method for backups, and starts the job that `request` asks
  // for. The caller has set the ID in `out`.
  virtual void FillBackups(const BackupPartRequest& request, MemberBackups& out) const = 0;
};

}  // namespace mainstay::api::admin
