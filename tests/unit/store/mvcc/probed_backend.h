// ProbedBackend keeps its data in memory, but has an ID and local entries like a backend on disk.
// A test can watch each read of an entry and make it fail, and can stand in for the file check.
#pragma once

#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "tests/unit/store/mvcc/forwarding_backend.h"

namespace mainstay::mvcc {

class ProbedBackend : public ForwardingBackend {
 public:
  // Decides the result of a Get(), and of each step of an iterator. For an iterator, `key` is the
  // lower bound.
  using ReadHook = std::function<Status(std::string_view key)>;
  ReadHook on_read = [](std::string_view) { return Status(); };
  std::function<Status(const backend::CheckJob&)> on_check = [](const auto&) { return Status(); };
  std::unique_ptr<backend::MemoryBackend> memory = backend::NewMemoryBackend();

  uint64_t id() const override { return 1; }
  Status CheckFiles(const backend::CheckJob& job) override { return on_check(job); }
  Status PutLocalEntry(std::string_view key, std::string_view value) override {
    backend::WriteBatch batch;
    batch.Put(key, value);
    return Write(batch, applied());
  }
  StatusOr<bool> Get(const backend::Snapshot* snapshot,
                     std::string_view key,
                     std::string* value) const override {
    MS_RETURN_IF_ERROR(on_read(key));
    return memory->Get(snapshot, key, value);
  }
  std::unique_ptr<backend::Iterator> NewIterator(const backend::Snapshot* snapshot,
                                                 std::string_view lower,
                                                 std::string_view upper) const override {
    return std::make_unique<Scan>(memory->NewIterator(snapshot, lower, upper), lower, on_read);
  }

 private:
  backend::Backend& inner() const override { return *memory; }

  class Scan : public backend::Iterator {
   public:
    Scan(std::unique_ptr<backend::Iterator> entries, std::string_view lower, const ReadHook& hook)
        : entries_(std::move(entries)), lower_(lower), hook_(hook), status_(hook(lower)) {}
    bool Valid() const override { return status_.ok() && entries_->Valid(); }
    void Seek(std::string_view key) override { entries_->Seek(key); }
    void Next() override {
      status_ = hook_(lower_);
      entries_->Next();
    }
    std::string_view key() const override { return entries_->key(); }
    std::string_view value() const override { return entries_->value(); }
    Status status() const override { return status_; }

   private:
    const std::unique_ptr<backend::Iterator> entries_;
    const std::string lower_;
    const ReadHook& hook_;
    Status status_;
  };
};

}  // namespace mainstay::mvcc
