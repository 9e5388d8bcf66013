// Recognizes disk errors that may be temporary, and retries the operations that fail with them.
//
// A failed system call does not mean that the data on disk is corrupt, so a member first retries
// the call. If the errors continue, the member fails the request or restarts itself. It discards a
// file only when another member can supply a replacement (decision D102).
#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"

#include "base/common/status.h"
#include "base/env/clock.h"
#include "base/env/file_system.h"

namespace mainstay {

// The next two functions search a message for strerror() texts. They cannot use errno, because
// RocksDB's statuses and the fault reasons recorded at startup keep only the text.

// Returns true if `message` reports that the process or the machine ran out of file descriptors or
// memory. Such an error is never a reason to replace a file.
bool IsResourceShortage(std::string_view message);
// Returns true if `message` reports a resource shortage, or a failure of a device or network file
// system (EIO, ESTALE and similar errors). A bad sector also matches, although it is permanent.
bool IsTransientDiskError(std::string_view message);

// Returns the status with which a member stops when it cannot continue but has found no corruption.
// The code that runs the member then destroys it and starts it again from its data directory.
Status RestartNeeded(std::string_view cause);
// Returns true if `status` was created by RestartNeeded().
bool IsRestartNeeded(const Status& status);

// Retries calls that fail with a transient disk error. This class is thread-safe.
class DiskRetry {
 public:
  // The maximum time for which one call is retried.
  static constexpr std::chrono::seconds kRetryTimeout{10};

  // `sleep` blocks the calling thread for the given time. `clock` outlives this object.
  DiskRetry(const Clock& clock, std::function<void(std::chrono::nanoseconds)> sleep)
      : clock_(clock), sleep_(std::move(sleep)) {}

  // Runs `call`, retries it for up to kRetryTimeout while it fails with a transient disk error, and
  // returns its last status. Once a call has timed out, later calls are not retried, so that a dead
  // disk does not block every thread. Retries resume after kRetryTimeout has passed without an error.
  Status Run(absl::FunctionRef<Status()> call);

 private:
  const Clock& clock_;
  const std::function<void(std::chrono::nanoseconds)> sleep_;
  std::atomic<MonoTime> fail_fast_until_{MonoTime::min()};
  std::atomic<MonoTime> next_warning_{MonoTime::min()};
};

// Returns a file system that forwards all calls to `files`, and uses `retry` to retry opens, reads
// and directory listings. It never retries a write or a sync. Both arguments must outlive the
// result and the files that it opens.
std::unique_ptr<FileSystem> NewRetryingFileSystem(FileSystem& files, DiskRetry& retry);

// Returns the process-wide DiskRetry, which is never destroyed.
DiskRetry& SystemDiskRetry();
// Returns the real file system, wrapped to retry transient errors. Use it for all files in a data
// directory.
FileSystem& DataFileSystem();

// Returns whether `path` exists, or an error if that cannot be determined. FileSystem::Exists()
// returns false on any error, so use this function when a missing file would cause data to be
// changed.
StatusOr<bool> CheckExists(FileSystem& files, const std::string& path);

}  // namespace mainstay
