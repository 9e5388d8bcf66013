#include "base/env/disk_errors.h"

#include <algorithm>
#include <array>
#include <cerrno>
#include <span>
#include <thread>
#include <utility>
#include <vector>

#include "absl/strings/cord.h"

#include "base/common/backoff.h"
#include "base/common/log.h"

namespace mainstay {
namespace {

constexpr std::chrono::nanoseconds kRetryPauseMin = std::chrono::milliseconds(1);
constexpr std::chrono::nanoseconds kRetryPauseMax = std::chrono::milliseconds(100);

constexpr std::array kUnsupportedCallErrors = {ENOSYS, EOPNOTSUPP, EINVAL, EPERM, EACCES, ESPIPE};

constexpr char kBeforeSyncPayload[] = "before-sync";

bool IsWorthRetrying(const Status& status) {
  return IsTransientDiskError(status) || (!status.ok() && CauseOf(status) == Cause::kDiskFull &&
                                          status.GetPayload(kBeforeSyncPayload));
}

// Like DiskRetry::Run(), but retries only the errors that FailedBeforeSync() has marked.
Status RetryIfNothingIsLost(DiskRetry& retry, absl::FunctionRef<Status()> call) {
  Status result;
  retry
      .Run([&] {
        result = call();
        return result.GetPayload(kBeforeSyncPayload) ? result : Status();
      })
      .IgnoreError();  // `result` already holds any error.
  return result;
}

// Like DiskRetry::Run(), but for a call that returns a StatusOr.
template <class Call>
auto RetryForValue(DiskRetry& retry, const Call& call) {
  decltype(call()) result;
  // The status of Run() can be ignored, because `result` holds the same error.
  retry.Run([&] { return FailedBeforeSync((result = call()).status()); }).IgnoreError();
  return result;
}

class RetryingFile : public File {
 public:
  RetryingFile(std::unique_ptr<File> file, DiskRetry& retry)
      : file_(std::move(file)), retry_(retry) {}

  Status ReadAt(uint64_t offset, size_t length, std::string* out) const override {
    return retry_.Run([&] { return file_->ReadAt(offset, length, out); });
  }
  StatusOr<uint64_t> Size() const override {
    return RetryForValue(retry_, [&] { return file_->Size(); });
  }
  bool ReadCached(uint64_t offset, std::span<char> out) const override {
    return file_->ReadCached(offset, out);
  }
  void Prefetch(uint64_t offset, size_t length) const override { file_->Prefetch(offset, length); }
  Status WriteAt(uint64_t offset, std::string_view bytes) override {
    return RetryIfNothingIsLost(retry_, [&] { return file_->WriteAt(offset, bytes); });
  }
  Status DataSync() override { return file_->DataSync(); }
  Status Truncate(uint64_t size) override { return file_->Truncate(size); }
  Status Preallocate(uint64_t size) override { return file_->Preallocate(size); }
  const std::string& path() const override { return file_->path(); }
  bool IsDisplaced() const override { return file_->IsDisplaced(); }

 private:
  const std::unique_ptr<File> file_;
  DiskRetry& retry_;
};

class RetryingFileSystem : public FileSystem {
 public:
  RetryingFileSystem(FileSystem& files, DiskRetry& retry) : files_(files), retry_(retry) {}

  StatusOr<std::unique_ptr<File>> Open(const std::string& path, OpenMode mode) override {
    MS_ASSIGN_OR_RETURN(std::unique_ptr<File> file,
                        RetryForValue(retry_, [&] { return files_.Open(path, mode); }));
    return std::make_unique<RetryingFile>(std::move(file), retry_);
  }
  StatusOr<std::vector<std::string>> List(const std::string& dir) override {
    return RetryForValue(retry_, [&] { return files_.List(dir); });
  }
  StatusOr<std::unique_ptr<FileLock>> Lock(const std::string& path) override {
    return RetryForValue(retry_, [&] { return files_.Lock(path); });
  }
  // Retries only if opening the directory fails, for example because no file descriptor is free. A
  // failed fsync() is never retried, because a second attempt can succeed although data was lost.
  Status SyncDir(const std::string& dir) override {
    return RetryIfNothingIsLost(retry_, [&] { return files_.SyncDir(dir); });
  }
  Status Rename(const std::string& from, const std::string& to) override {
    return files_.Rename(from, to);
  }
  Status Remove(const std::string& path) override { return files_.Remove(path); }
  Status RemoveTree(const std::string& path) override { return files_.RemoveTree(path); }
  Status MakeDirs(const std::string& path) override { return files_.MakeDirs(path); }
  bool Exists(const std::string& path) override { return files_.Exists(path); }
  uint32_t Permissions(const std::string& path) override { return files_.Permissions(path); }
  std::optional<uint64_t> FreeBytes(const std::string& path) override {
    return files_.FreeBytes(path);
  }
  StatusOr<std::vector<FileSize>> ListSizes(const std::string& dir) override {
    return files_.ListSizes(dir);
  }
  bool ShareSpace(const std::string& a, const std::string& b) override {
    return files_.ShareSpace(a, b);
  }
  void HoldInodes(const std::string& dir) override { files_.HoldInodes(dir); }
  void Evict(const std::string& path) override { files_.Evict(path); }
  std::string Fingerprint(const std::string& path) override { return files_.Fingerprint(path); }

 private:
  FileSystem& files_;
  DiskRetry& retry_;
};

}  // namespace

bool IsTransientDiskError(const Status& status) {
  return !status.ok() && (CauseOf(status) == Cause::kShortage || CauseOf(status) == Cause::kDevice);
}

Status FailedBeforeSync(Status status) {
  status.SetPayload(kBeforeSyncPayload, absl::Cord());
  return status;
}

Status RestartNeeded(const Status& reason) {
  return Annotate(absl::StatusCode::kAborted, reason);
}

bool IsRestartNeeded(const Status& status) {
  return absl::IsAborted(status);
}

Status DiskRetry::Run(absl::FunctionRef<Status()> call) {
  Status status = call();
  if (!IsWorthRetrying(status)) [[likely]] {
    return status;
  }
  const MonoTime began = clock_.Now();
  if (MutexLock lock(mu_); warnings_.Allow(began)) {
    MS_LOG(kWarn, "a disk operation failed; check the disk if this continues")
        .Error(Message(status));
  }
  // Retry with growing pauses until kRetryTimeout has passed. Measure the time both by the clock
  // and by adding up the pauses (`slept`), because a simulated clock in tests does not advance
  // during this loop.
  std::chrono::nanoseconds slept{0};
  Backoff backoff(kRetryPauseMin, kRetryPauseMax);
  while (IsWorthRetrying(status)) {
    const MonoTime now = clock_.Now();
    if (now < fail_fast_until_.load() || std::max(slept, now - began) >= kRetryTimeout) {
      fail_fast_until_.store(now + kRetryTimeout);
      break;
    }
    const std::chrono::nanoseconds pause = backoff.NextPause();
    sleep_(pause);
    slept += pause;
    status = call();
  }
  return status;
}

std::unique_ptr<FileSystem> NewRetryingFileSystem(FileSystem& files, DiskRetry& retry) {
  return std::make_unique<RetryingFileSystem>(files, retry);
}

DiskRetry& SystemDiskRetry() {
  static DiskRetry& retry = *new DiskRetry(
      SystemClock(), [](std::chrono::nanoseconds pause) { std::this_thread::sleep_for(pause); });
  return retry;
}

FileSystem& DataFileSystem() {
  static FileSystem& files = *new RetryingFileSystem(PosixFileSystem(), SystemDiskRetry());
  return files;
}

StatusOr<bool> CheckExists(FileSystem& files, const std::string& path) {
  if (files.Exists(path)) {
    return true;
  }
  // Exists() returns false both for a missing file and on an I/O error. List the parent directory
  // to tell these apart, because List() reports errors.
  const std::string_view trimmed = std::string_view(path).substr(0, path.find_last_not_of('/') + 1);
  const size_t name_at = trimmed.rfind('/') + 1;
  const StatusOr<std::vector<std::string>> names =
      files.List(name_at == 0 ? "." : path.substr(0, std::max<size_t>(name_at - 1, 1)));
  if (absl::IsNotFound(names.status())) {
    return false;
  }
  MS_RETURN_IF_ERROR(names.status());
  return std::binary_search(names->begin(), names->end(), trimmed.substr(name_at));
}

bool IsUnsupportedCall(int error) {
  return std::ranges::count(kUnsupportedCallErrors, error) > 0;
}

Status RenameLockedDir(FileSystem& files,
                       const std::string& from,
                       const std::string& to,
                       std::unique_ptr<FileLock>& lock) {
  Status renamed = files.Rename(from, to);
  if (lock == nullptr ||
      (CauseOf(renamed) != Cause::kAccessDenied && CauseOf(renamed) != Cause::kBusy)) {
    return renamed;
  }
  lock.reset();
  return files.Rename(from, to);
}

}  // namespace mainstay
