// sim::CheckedStore: a store of one simulated member, in memory and, as of its last flush, on the
// simulated disk. Every batch is held against the History first.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "backend/backend.h"
#include "tests/sim/history.h"

namespace mainstay::sim {

class CheckedStore : public backend::Backend {
 public:
  // `powered`: nothing counts that a machine does after its power has gone.
  CheckedStore(std::unique_ptr<backend::Backend> inner,
               History& history,
               History::Reader reader,
               std::function<bool()> powered)
      : inner_(std::move(inner)),
        history_(history),
        reader_(std::move(reader)),
        powered_(std::move(powered)) {
    history_.Know(reader_);
  }
  ~CheckedStore() override { history_.Forget(reader_); }

  Status Write(const backend::WriteBatch& batch, backend::AppliedMark mark) override {
    if (powered_()) {
      history_.OnWrite(batch, mark, &reader_);
    }
    return inner_->Write(batch, mark);
  }
  backend::AppliedMark applied() const override { return inner_->applied(); }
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
    return inner_->Get(snapshot, key, value);
  }
  std::unique_ptr<backend::Iterator> NewIterator(const backend::Snapshot* snapshot,
                                                 std::string_view lower,
                                                 std::string_view upper) const override {
    return inner_->NewIterator(snapshot, lower, upper);
  }
  uint64_t FilesBytes() const override { return inner_->FilesBytes(); }
  Status Reclaim(const backend::ReclaimJob& job) override { return inner_->Reclaim(job); }
  uint64_t records_end() const override { return inner_->records_end(); }
  Status ReadRecords(const backend::Snapshot* snapshot,
                     std::span<const backend::RecordRef> refs,
                     backend::RecordVisitor visit) const override {
    return inner_->ReadRecords(snapshot, refs, visit);
  }

 private:
  const std::unique_ptr<backend::Backend> inner_;
  History& history_;
  History::Reader reader_;
  const std::function<bool()> powered_;
};

}  // namespace mainstay::sim
