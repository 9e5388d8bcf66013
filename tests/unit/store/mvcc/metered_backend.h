// A backend that counts what the store asks of it, and fails where a test tells it to.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "tests/unit/store/mvcc/forwarding_backend.h"

namespace mainstay::mvcc {

class MeteredBackend : public ForwardingBackend {
 public:
  // Forwards all calls to the backend that `inner` points to at the time of the call.
  explicit MeteredBackend(const std::unique_ptr<backend::MemoryBackend>& inner) : inner_(inner) {}

  // Makes the `nth` read from now fail with `read_failure`. Each move of an iterator is a read.
  void FailRead(int nth) { failing_read_ = reads + nth; }
  // Undoes FailRead(), and returns true if that read has happened.
  bool Heal() { return std::exchange(failing_read_, 0) <= reads; }

  Status read_failure = Unavailable("the disk cannot be read");
  Status write_failure;
  bool has_page_cache = false;  // If true, ReadCachedRecord() finds every record.
  bool garbles_records = false;
  mutable int reads = 0, seeks = 0, page_cache_reads = 0, open_iterators = 0;
  std::vector<size_t> writes;  // The number of changes in each batch.

  Status Write(const backend::WriteBatch& batch, backend::AppliedPosition position) override {
    writes.push_back(batch.count());
    return write_failure.ok() ? inner_->Write(batch, position) : write_failure;
  }
  StatusOr<bool> Get(const backend::Snapshot* snapshot,
                     std::string_view key,
                     std::string* value) const override {
    MS_RETURN_IF_ERROR(NextRead());
    return inner_->Get(snapshot, key, value);
  }
  std::unique_ptr<backend::Iterator> NewIterator(const backend::Snapshot* snapshot,
                                                 std::string_view lower,
                                                 std::string_view upper) const override {
    return std::make_unique<Iterator>(*this, inner_->NewIterator(snapshot, lower, upper));
  }
  Status ReadRecords(const backend::Snapshot* snapshot,
                     std::span<const backend::RecordRef> refs,
                     backend::RecordVisitor visit) const override {
    MS_RETURN_IF_ERROR(NextRead());
    return inner_->ReadRecords(snapshot, refs, [&](size_t i, std::string_view record) {
      visit(i, garbles_records ? "\xff" : record);
    });
  }
  Buffer ReadCachedRecord(backend::RecordRef ref) const override {
    ++page_cache_reads;
    Buffer out;
    const auto take = [&out](size_t, std::string_view record) { out = Buffer::Copy(record); };
    return has_page_cache && inner_->ReadRecords(nullptr, {&ref, 1}, take).ok() ? out : Buffer();
  }

 private:
  class Iterator : public backend::Iterator {
   public:
    Iterator(const MeteredBackend& meter, std::unique_ptr<backend::Iterator> inner)
        : meter_(meter), inner_(std::move(inner)), status_(meter.NextRead()) {
      ++meter_.open_iterators;
    }
    ~Iterator() override { --meter_.open_iterators; }
    bool Valid() const override { return status_.ok() && inner_->Valid(); }
    void Seek(std::string_view key) override {
      ++meter_.seeks;
      status_ = meter_.NextRead();
      inner_->Seek(key);
    }
    void Next() override {
      status_ = meter_.NextRead();
      inner_->Next();
    }
    std::string_view key() const override { return inner_->key(); }
    std::string_view value() const override { return inner_->value(); }
    Status status() const override { return status_; }

   private:
    const MeteredBackend& meter_;
    const std::unique_ptr<backend::Iterator> inner_;
    Status status_;
  };

  backend::Backend& inner() const override { return *inner_; }
  Status NextRead() const { return ++reads == failing_read_ ? read_failure : Status(); }

  const std::unique_ptr<backend::MemoryBackend>& inner_;
  int failing_read_ = 0;
};

}  // namespace mainstay::mvcc
