#include "member/takeover/swap.h"

#include "base/env/disk_errors.h"
#include "member/takeover/etcd_dir.h"
#include "member/takeover/etcd_log.h"

namespace mainstay::takeover {

Status MoveDurably(FileSystem& files,
                   const std::string& name,
                   const std::string& from,
                   const std::string& to) {
  MS_ASSIGN_OR_RETURN(const bool is_taken, CheckExists(files, to + name));
  // A rename would silently replace the file, and a conversion must not destroy any.
  if (is_taken) {
    return FailedPrecondition(from + name + " would overwrite " + to + name + "; move that away");
  }
  MS_RETURN_IF_ERROR(files.Rename(from + name, to + name));
  // The destination is synced first, so that a power failure cannot leave the file in neither
  // directory.
  MS_RETURN_IF_ERROR(files.SyncDir(to));
  return files.SyncDir(from);
}

Status CheckHasEtcdDatabase(FileSystem& files, const std::string& snap_dir) {
  MS_ASSIGN_OR_RETURN(const bool exists, CheckExists(files, snap_dir + kEtcdDatabase));
  return exists ? absl::OkStatus() : FailedPrecondition(snap_dir + kEtcdDatabase + " is missing");
}

StatusOr<wal::Metadata> IdentityOfNewLog(FileSystem& files, const std::string& wal_dir) {
  const std::string aside = wal_dir + kWaitingLogDir;
  MS_ASSIGN_OR_RETURN(const auto waiting, wal::ListSegments(files, aside));
  // While a segment is waiting, `wal_dir` still holds the old WAL or a part of it.
  MS_ASSIGN_OR_RETURN(const EtcdLog log, ScanEtcdLog(files, waiting.empty() ? wal_dir : aside));
  return log.identity;
}

// This function is safe to repeat after a crash, because the new segment is moved last. As long as
// the new segment is still in its subdirectory, every segment in `wal_dir` is an old one.
Status SwapLogs(FileSystem& files, const std::string& wal_dir, const std::string& kept) {
  const std::string aside = wal_dir + kWaitingLogDir;
  MS_ASSIGN_OR_RETURN(const auto waiting, wal::ListSegments(files, aside));
  if (waiting.size() > 1) {
    // Only one segment is moved, and the others would be deleted with the subdirectory.
    return FailedPrecondition(aside + " holds more than the one segment that was written there");
  }
  if (!waiting.empty()) {
    MS_ASSIGN_OR_RETURN(const auto old, wal::ListSegments(files, wal_dir));
    for (const wal::Segment& segment : old) {
      MS_RETURN_IF_ERROR(MoveDurably(files, "/" + segment.name, wal_dir, kept));
    }
    // Sync `kept` even if the loop above moved nothing. An earlier process may have moved all old
    // segments and been killed before its sync. A power failure could otherwise bring old segments
    // back beside the new one.
    MS_RETURN_IF_ERROR(files.SyncDir(kept));
    MS_RETURN_IF_ERROR(MoveDurably(files, "/" + waiting.front().name, aside, wal_dir));
  }
  MS_RETURN_IF_ERROR(files.RemoveTree(aside));
  return files.SyncDir(wal_dir);
}

}  // namespace mainstay::takeover
