// CheckedStore wraps the storage backend of a simulated member. It passes every write batch to the
// History, which compares the batch with those of the other members. It also makes reads fail while
// the simulated disk is unreadable.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "store/backend/backend.h"
#include "tests/sim/history.h"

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
  // `powered` reports whether the machine has power. Writes after a power loss are not checked.
  // `read_disk` is called before each read and returns the error that a real disk read would get.
  CheckedStore(std::unique_ptr<backend::Backend> inner,
               History& history,
               History::Replica replica,
               std::function<bool()> powered,
               std::function<Status()> read_disk)
      : inner_(std::move(inner)),
        history_(history),
        replica_(std::move(replica)),
        powered_(std::move(powered)),
        read_disk_(std::move(read_disk)) {
    history_.Register(replica_);
  }
  ~CheckedStore() override { history_.Unregister(replica_); }

  Status Write(const backend::WriteBatch& batch, backend::AppliedPosition position) override {
    if (powered_() && batch.status().ok()) {
      history_.OnWrite(batch, position, &replica_);
    }
    return inner_->Write(batch, position);
  }
  backend::AppliedPosition applied() const override { return inner_->applied(); }
  Index flushed_applied_index() const override { return inner_->flushed_applied_index(); }
  void RequestFlush() override { inner_->RequestFlush(); }
  Status Flush() override { return inner_->Flush(); }
  uint64_t unflushed_bytes() const override { return inner_->unflushed_bytes(); }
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
  Status CollectGarbage(const backend::GarbageCollectionJob& job) override {
    return inner_->CollectGarbage(job);
  }
  uint64_t records_end() const override { return inner_->records_end(); }
  Status ReadRecords(const backend::Snapshot* snapshot,
                     std::span<const backend::RecordRef> refs,
                     backend::RecordVisitor visit) const override {
    MS_RETURN_IF_ERROR(ReadDisk());
    return inner_->ReadRecords(snapshot, refs, visit);
  }
  Status read_error() const override { return read_failed_ ? ReadDisk() : Status(); }

 private:
  Status ReadDisk() const {
    const Status read = read_disk_();
    read_failed_ = !read.ok();
    return read;
  }

  const std::unique_ptr<backend::Backend> inner_;
  History& history_;
  History::Replica replica_;
  const std::function<bool()> powered_;
  const std::function<Status()> read_disk_;
  mutable bool read_failed_ = false;
};

}  // namespace mainstay::sim
