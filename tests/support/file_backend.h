// FileBackend is the on-disk backend without RocksDB. It uses the production value log, garbage
// collection and verification. Only the entries are in memory, and each flush saves all of them to
// the file "rows". FileBackend starts no threads and works on any FileSystem, so a test can run
// members deterministically on a simulated disk and cut the power.
//
// Errors      As in production, a failed write or flush makes every later Write() and Flush() fail.
//             A read that finds a damaged record only sets failure().
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "base/common/mutex.h"
#include "base/env/file_system.h"
#include "store/backend/backend.h"
#include "store/backend/value_log_jobs.h"

namespace mainstay::testing {

struct FileBackendOptions {
  uint64_t segment_bytes_min = 64 << 20;  // As in backend::RocksOptions.
  // Write() passes the buffered records to the file system once they reach this size.
  uint64_t write_out_bytes = 256 << 10;
  uint64_t new_store_id = 1;  // The ID that the store gets if it does not exist yet. Must not be 0.
};

class FileBackend : public backend::Backend {
 public:
  // Creates `dir` if necessary, and loads the content that was last flushed there. Returns DataLoss
  // if the saved entries are corrupt or do not fit the value log.
  static StatusOr<std::unique_ptr<backend::Backend>> Open(FileSystem& files,
                                                          const std::string& dir,
                                                          FileBackendOptions options = {});
  // Creates the object without accessing the disk. Call Load() before any other method.
  FileBackend(FileSystem& files, std::string dir, FileBackendOptions options);
  // Does the work of Open(), and returns the same errors.
  Status Load();

  Status Write(const backend::WriteBatch& batch, backend::AppliedPosition position) override;
  backend::AppliedPosition applied() const override { return entries_->applied(); }
  Index flushed_applied_index() const override;
  // Flushes at once. The next Write() reports any error.
  void RequestFlush() override { Flush().IgnoreError(); }
  Status Flush() override;
  uint64_t unflushed_bytes() const override;
  Status failure() const override;
  uint64_t id() const override { return value_log_->dir().store_id; }
  // Verifies all live records before it returns, whatever the size of the store.
  Status CheckFiles(const backend::CheckJob& job) override;
  StatusOr<std::optional<backend::EntryChecksum>> LastEntry() const override;
  Status PutLocalEntry(std::string_view key, std::string_view value) override;
  std::shared_ptr<const backend::Snapshot> NewSnapshot() const override;
  StatusOr<bool> Get(const backend::Snapshot* snapshot,
                     std::string_view key,
                     std::string* value) const override;
  std::unique_ptr<backend::Iterator> NewIterator(const backend::Snapshot* snapshot,
                                                 std::string_view lower,
                                                 std::string_view upper) const override;
  uint64_t records_end() const override;
  Status ReadRecords(const backend::Snapshot* snapshot,
                     std::span<const backend::RecordRef> refs,
                     backend::RecordVisitor visit) const override;
  Buffer ReadCachedRecord(backend::RecordRef ref) const override {
    return value_log_->ReadCached(ref);
  }
  StatusOr<std::unique_ptr<backend::SegmentCopy>> CopySegments(
      const backend::Snapshot& snapshot) const override;
  Status AdoptSegments(const backend::ValueLogIdentity& identity, Index applied) override;
  uint64_t FilesBytes() const override {
    return entries_->FilesBytes() + value_log_->stored_bytes();
  }
  uint64_t ValueLogBytes() const override { return value_log_->bytes(); }
  Status CollectGarbage(const backend::GarbageCollectionJob& job) override {
    return value_log_jobs_->CollectGarbage(job);
  }

 private:
  // Returns the content of the file "rows".
  std::string Encode() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  // Loads a result of Encode(), and returns the store ID in it.
  StatusOr<uint64_t> Decode(std::string_view bytes) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);

  FileSystem& files_;
  const std::string dir_;
  const std::string entries_path_ = dir_ + "/rows";
  const FileBackendOptions options_;
  const std::unique_ptr<backend::Backend> entries_ = backend::NewMemoryBackend();
  mutable std::optional<backend::ValueLog> value_log_;
  std::optional<backend::ValueLogJobs> value_log_jobs_;
  mutable Mutex mu_;
  Status failure_ ABSL_GUARDED_BY(mu_);
  mutable Status damage_ ABSL_GUARDED_BY(mu_);
  uint64_t records_end_ ABSL_GUARDED_BY(mu_) = 0;
  backend::EntryChecksum last_entry_ ABSL_GUARDED_BY(mu_);  // Its index is 0 if there is none.
  Index flushed_ ABSL_GUARDED_BY(mu_);
  uint64_t unflushed_bytes_ ABSL_GUARDED_BY(mu_) = 0;
  bool saved_ ABSL_GUARDED_BY(mu_) = false;  // True if the file "rows" is up to date.
};

}  // namespace mainstay::testing
