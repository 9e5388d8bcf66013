// ForwardingBackend is the base of test backends that watch or change only some calls.
#pragma once

#include <memory>
#include <span>

#include "store/backend/backend.h"

namespace mainstay::mvcc {

class ForwardingBackend : public backend::Backend {
 public:
  Status Write(const backend::WriteBatch& batch, backend::AppliedPosition position) override {
    return inner().Write(batch, position);
  }
  Status ReadRecords(const backend::Snapshot* snapshot,
                     std::span<const backend::RecordRef> refs,
                     backend::RecordVisitor visit) const override {
    return inner().ReadRecords(snapshot, refs, visit);
  }
  backend::AppliedPosition applied() const override { return inner().applied(); }
  Index flushed_applied_index() const override { return inner().flushed_applied_index(); }
  void RequestFlush() override { inner().RequestFlush(); }
  Status Flush() override { return inner().Flush(); }
  uint64_t unflushed_bytes() const override { return inner().unflushed_bytes(); }
  std::shared_ptr<const backend::Snapshot> NewSnapshot() const override {
    return inner().NewSnapshot();
  }
  uint64_t records_end() const override { return inner().records_end(); }
  uint64_t FilesBytes() const override { return inner().FilesBytes(); }
  Status CollectGarbage(const backend::GarbageCollectionJob& job) override {
    return inner().CollectGarbage(job);
  }

 private:
  // Returns the backend that gets the calls.
  virtual backend::Backend& inner() const = 0;
};

}  // namespace mainstay::mvcc
