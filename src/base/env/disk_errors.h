// Recognizes disk errors that may be temporary, and retries the operations that fail with them.
//
// A failed system call does not mean that the data on disk is corrupt, so a member first retries
// the call. If the errors continue, the member fails the request or restarts itself. It never
// deletes an unreadable file unless another member can supply a replacement (decision D102).
#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"

#include "base/common/log_limit.h"
#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/env/clock.h"
#include "base/env/file_system.h"

namespace mainstay {

// Returns true if the cause of `status` is kShortage or kDevice, which may go away on a retry. That
// includes a permanently bad sector, because the kernel reports EIO for it too.
bool IsTransientDiskError(const Status& status);

// Marks an error of SyncDir() or WriteAt() that occurred before any sync began, and returns it. Only
// after such an error may the call be repeated.
Status FailedBeforeSync(Status status);

// Returns an error status that makes the member shut down and start again from its data directory.
// Use this status when the member cannot continue but has found no corruption. It keeps the
// message and the cause of `reason`.
Status RestartNeeded(const Status& reason);
// Returns true if `status` was created by RestartNeeded().
bool IsRestartNeeded(const Status& status);

// Retries calls that fail with a transient disk error. This class is thread-safe.
class DiskRetry {
 public:
  // The maximum time for which one call is retried.
  static constexpr std::chrono::seconds kRetryTimeout{10};

  // `sleep` must block the calling thread for the given time. `clock` must outlive this object.
  DiskRetry(const Clock& clock, std::function<void(std::chrono::nanoseconds)> sleep)
      : clock_(clock), sleep_(std::move(sleep)) {}

  // Runs `call` and returns its status. A transient disk error is retried for up to kRetryTimeout.
  // So is a full disk if FailedBeforeSync() has marked the error, because the member frees space.
  //
  // If the retries time out, the disk is presumed dead. Later calls then fail without retries, so
  // that threads do not pile up waiting for the disk. Retrying is enabled again once no transient
  // error has occurred for kRetryTimeout.
  Status Run(absl::FunctionRef<Status()> call);

 private:
  const Clock& clock_;
  const std::function<void(std::chrono::nanoseconds)> sleep_;
  std::atomic<MonoTime> fail_fast_until_{MonoTime::min()};
  Mutex mu_;
  LogLimit warnings_ ABSL_GUARDED_BY(mu_){std::chrono::seconds(1)};
};

// Returns a wrapper around `files` that retries opens, reads and directory listings after a
// transient error. A write is retried only if it found no space. A sync is never retried, because
// the kernel may have dropped the data, so that a retry could falsely report success. Both arguments
// must outlive the wrapper and the files that it opens.
std::unique_ptr<FileSystem> NewRetryingFileSystem(FileSystem& files, DiskRetry& retry);

// Returns the process-wide DiskRetry, which is never destroyed.
DiskRetry& SystemDiskRetry();
// Returns the real file system, wrapped to retry transient errors. Use it for all files in a data
// directory.
FileSystem& DataFileSystem();

// Returns whether `path` exists, or an error if that cannot be determined. In contrast,
// FileSystem::Exists() returns false on any error. Use this function if mistaking an I/O error for
// a missing file could make the caller overwrite or delete data.
StatusOr<bool> CheckExists(FileSystem& files, const std::string& path);

// Returns true if the errno value `error` means that the kernel, a sandbox or the file system does
// not offer a system call. Only such errors of sync_file_range() may be ignored, because it also
// reports failed writes, which the next sync does not report again.
bool IsUnsupportedCall(int error);

// Renames the directory `from`, in which the caller holds `lock`. SMB shares refuse that while a
// file in the directory is open. After such a refusal, releases the lock and tries again.
Status RenameLockedDir(FileSystem& files,
                       const std::string& from,
                       const std::string& to,
                       std::unique_ptr<FileLock>& lock);

}  // namespace mainstay
