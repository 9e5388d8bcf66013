// CheckedStore wraps the storage backend of a simulated member. It passes every write batch to the
// History, which compares the batch with those of the other members. It reports corrupt or missing
// data to the Node before the member can repair it. It also makes reads of the entries, which are
// in memory, fail while the simulated disk is unreadable.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "store/backend/backend.h"
#include "store/mvcc/entries.h"
#include "tests/sim/history.h"
#include "tests/sim/store_counts.h"

namespace mainstay::sim {

// An empty iterator that reports an I/O error.
class FailedIterator : public backend::Iterator {
 public:
  explicit FailedIterator(Status status) : status_(std::move(status)) {}
  bool Valid() const override { return false; }
  void Seek(std::string_view) override {}
  void Next() override {}
  std::string_view key() const override { return {}; }
  std::string_view value() const override { return {}; }
  Status status() const override { return status_; }

 private:
  const Status status_;
};

class CheckedStore : public backend::Backend {
 public:
  // The connections to the machine on which the store runs.
  struct Host {
    // Reports whether the machine has power. Writes after a power loss are not checked.
    std::function<bool()> powered;
    // Returns the error that a read of the entries from disk would get.
    std::function<Status()> read_disk;
    std::function<void(const Status&)> on_data_loss;
    // Called before a garbage collection, and before an index checkpoint is made durable.
    std::function<void()> on_job;
    StoreCounts& counts;
  };
  CheckedStore(std::unique_ptr<backend::Backend> inner,
               History& history,
               History::Replica replica,
               Host host)
      : inner_(std::move(inner)),
        history_(history),
        replica_(std::move(replica)),
        host_(std::move(host)) {
    history_.Register(replica_);
  }
  ~CheckedStore() override { history_.Unregister(replica_); }

  Status Write(const backend::WriteBatch& batch, backend::AppliedPosition position) override {
    // A store that has failed rejects every write. The member may repeat a batch before it exits.
    const bool accepts_writes = inner_->failure().ok() || absl::IsDataLoss(inner_->failure());
    if (host_.powered() && batch.status().ok() && accepts_writes) {
      MS_RETURN_IF_ERROR(Check(batch, position));
    }
    return inner_->Write(batch, position);
  }
  backend::AppliedPosition applied() const override { return inner_->applied(); }
  Index flushed_applied_index() const override { return inner_->flushed_applied_index(); }
  void RequestFlush() override { inner_->RequestFlush(); }
  Status Flush() override { return inner_->Flush(); }
  uint64_t unflushed_bytes() const override { return inner_->unflushed_bytes(); }
  Status failure() const override { return inner_->failure(); }
  uint64_t id() const override { return inner_->id(); }
  Status CheckFiles(const backend::CheckJob& job) override {
    return ReportDataLoss(inner_->CheckFiles(job));
  }
  StatusOr<std::optional<backend::EntryChecksum>> LastEntry() const override {
    return inner_->LastEntry();
  }
  // Stores the ID of a new index checkpoint, which is the only local entry.
  Status PutLocalEntry(std::string_view key, std::string_view value) override {
    ++host_.counts.begun_checkpoints;
    host_.on_job();
    return inner_->PutLocalEntry(key, value);
  }
  std::shared_ptr<const backend::Snapshot> NewSnapshot() const override {
    return inner_->NewSnapshot();
  }
  StatusOr<bool> Get(const backend::Snapshot* snapshot,
                     std::string_view key,
                     std::string* value) const override {
    MS_RETURN_IF_ERROR(ReadDisk());
    return inner_->Get(snapshot, key, value);
  }
  std::unique_ptr<backend::Iterator> NewIterator(const backend::Snapshot* snapshot,
                                                 std::string_view lower,
                                                 std::string_view upper) const override {
    if (Status read = ReadDisk(); !read.ok()) {
      return std::make_unique<FailedIterator>(std::move(read));
    }
    return inner_->NewIterator(snapshot, lower, upper);
  }
  uint64_t FilesBytes() const override { return inner_->FilesBytes(); }
  uint64_t ValueLogBytes() const override { return inner_->ValueLogBytes(); }
  uint64_t PinnedBytes() const override { return inner_->PinnedBytes(); }
  uint64_t LiveTableBytes() const override { return inner_->LiveTableBytes(); }
  Status CollectGarbage(const backend::GarbageCollectionJob& job) override {
    host_.on_job();
    const Status collected = inner_->CollectGarbage(job);
    ++host_.counts.collections;
    host_.counts.failed_collections += collected.ok() ? 0 : 1;
    return ReportDataLoss(collected);
  }
  uint64_t records_end() const override { return inner_->records_end(); }
  Status ReadRecords(const backend::Snapshot* snapshot,
                     std::span<const backend::RecordRef> refs,
                     backend::RecordVisitor visit) const override {
    const Status read = inner_->ReadRecords(snapshot, refs, visit);
    read_failed_ = read_failed_ || absl::IsInternal(read);
    return ReportDataLoss(read);
  }
  Buffer ReadCachedRecord(backend::RecordRef ref) const override {
    return inner_->ReadCachedRecord(ref);
  }
  StatusOr<std::unique_ptr<backend::SegmentCopy>> CopySegments(
      const backend::Snapshot& snapshot) const override {
    MS_ASSIGN_OR_RETURN(std::unique_ptr<backend::SegmentCopy> copy, inner_->CopySegments(snapshot));
    host_.counts.refused_copies += copy == nullptr ? 1 : 0;
    return copy;
  }
  // Damage must not spread, so any corrupt data that arrives counts as lost on this member.
  Status AdoptSegments(const backend::ValueLogIdentity& identity, Index applied) override {
    adopted_ = true;
    ++host_.counts.adopted_copies;
    return ReportDataLoss(inner_->AdoptSegments(identity, applied));
  }
  Status read_error() const override { return read_failed_ ? ReadDisk() : Status(); }

 private:
  // The steps of a large write take effect only with the batch that advances the position.
  Status Check(const backend::WriteBatch& batch, backend::AppliedPosition position) {
    if (replica_.loads && adopted_) {
      MS_ASSIGN_OR_RETURN(const backend::WriteBatch whole, WithAdoptedRecords(batch));
      history_.OnWrite(whole, position, &replica_);
      return absl::OkStatus();
    }
    const bool is_step =
        !replica_.loads && !batch.records().empty() && position.index == applied().index;
    if (!is_step && steps_.empty()) {
      history_.OnWrite(batch, position, &replica_);
      return absl::OkStatus();
    }
    for (size_t i = 0; i < batch.count(); ++i) {
      const backend::WriteBatch::Change change = batch.at(i);
      change.is_delete ? steps_.Delete(change.key) : steps_.Put(change.key, change.value);
    }
    for (const backend::NewRecord& record : batch.records()) {
      steps_.AddRecord(record);
    }
    if (!is_step) {
      history_.OnWrite(std::exchange(steps_, {}), position, &replica_);
    }
    return absl::OkStatus();
  }
  // Returns `batch` together with the records to which its entries point, as read from the copied
  // segments. The History then compares every copied value with the one that was written.
  StatusOr<backend::WriteBatch> WithAdoptedRecords(backend::WriteBatch batch) const {
    std::vector<backend::RecordRef> refs;
    std::vector<backend::WriteBatch::Change> entries;
    for (size_t i = 0; i < batch.count(); ++i) {
      if (batch.at(i).key.starts_with(mvcc::kRevisionEntries)) {
        refs.push_back(mvcc::RecordOfRevisionEntry(batch.at(i).value).value());
        entries.push_back(batch.at(i));
      }
    }
    MS_RETURN_IF_ERROR(
        ReportDataLoss(inner_->ReadRecords(nullptr, refs, [&](size_t i, std::string_view record) {
          MS_CHECK(mvcc::RevisionEntryDescribes(entries[i].key, entries[i].value, record));
          batch.AddRecord({refs[i].address, refs[i].crc, Buffer::Copy(record)});
        })));
    return batch;
  }
  // Passes `status` to the Host if it says that a record is corrupt or missing, and returns it.
  Status ReportDataLoss(Status status) const {
    if (absl::IsDataLoss(status) || absl::IsNotFound(status)) {
      host_.on_data_loss(status);
    }
    return status;
  }
  Status ReadDisk() const {
    const Status read = host_.read_disk();
    read_failed_ = !read.ok();
    return read;
  }

  const std::unique_ptr<backend::Backend> inner_;
  History& history_;
  History::Replica replica_;
  backend::WriteBatch steps_;
  const Host host_;
  bool adopted_ = false;  // True if the value log was copied from another member.
  mutable bool read_failed_ = false;
};

}  // namespace mainstay::sim
