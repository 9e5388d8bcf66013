// Tells disk errors that may pass from damaged data, and retries the calls that they hit.
//
// A failed system call says nothing about the bytes on the disk. So a member first retries the
// call. If the errors continue, it fails the request or restarts itself, and it gives up a file only
// when another member can replace it (docs/decisions.md, D102).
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

// The next two functions look for the system's error text in a message. That text is all that
// survives of errno in RocksDB's statuses and in the reasons that startup records for a fault.

// Returns true if `message` reports that the process or the machine ran out of file descriptors or
// memory. Such an error is never a reason to replace a file.
bool IsResourceShortage(std::string_view message);
// Returns true if `message` reports a resource shortage, or a device or network file system that
// failed (EIO, ESTALE and the like). A bad sector looks the same, but never passes.
bool IsTransientDiskError(std::string_view message);

// Returns the fatal status of a member that cannot continue, but has found no damage. The owner of
// such a member destroys it and starts it again from its data directory.
Status RestartNeeded(std::string_view cause);
// Returns true for a status that RestartNeeded() made.
bool IsRestartNeeded(const Status& status);

// Repeats calls that fail with a transient disk error. Thread-safe.
class DiskRetry {
 public:
  // How long one call is repeated.
  static constexpr std::chrono::seconds kRetryTimeout{10};

  // `sleep` blocks the calling thread for the given time. `clock` outlives this object.
  DiskRetry(const Clock& clock, std::function<void(std::chrono::nanoseconds)> sleep)
      : clock_(clock), sleep_(std::move(sleep)) {}

  // Runs `call` until it returns anything but a transient disk error, for at most kRetryTimeout, and
  // returns its last status. Once a call has used up that time, later calls are not repeated, so
  // that a dead disk does not block every thread. That ends after kRetryTimeout without an error.
  Status Run(absl::FunctionRef<Status()> call);

 private:
  const Clock& clock_;
  const std::function<void(std::chrono::nanoseconds)> sleep_;
  std::atomic<MonoTime> fail_fast_until_{MonoTime::min()};
  std::atomic<MonoTime> next_warning_{MonoTime::min()};
};

// Returns a file system that passes all calls to `files`, and repeats opens, reads and listings
// through `retry`. It never repeats a write or a sync. Both arguments outlive the result and the
// files that it opens.
std::unique_ptr<FileSystem> NewRetryingFileSystem(FileSystem& files, DiskRetry& retry);

// The DiskRetry of the process. It is never destroyed.
DiskRetry& SystemDiskRetry();
// PosixFileSystem() with SystemDiskRetry(). Use it for everything in a data directory.
FileSystem& DataFileSystem();

// Returns whether `path` exists, or the error that keeps this from being known. Use it instead of
// FileSystem::Exists(), which returns false on any error, when a missing file leads to a change.
StatusOr<bool> CheckExists(FileSystem& files, const std::string& path);

}  // namespace mainstay
