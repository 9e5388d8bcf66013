// Implements MemoryBackend (backend.h), the in-memory backend for tests and the simulator.
#include <map>
#include <set>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/mutex.h"
#include "store/backend/backend.h"

namespace mainstay::backend {
namespace {

using Entries = std::map<std::string, std::string, std::less<>>;

// The map key under which the end address of the value log is stored. This backend only simulates a
// value log: it keeps each record in the map, under the key RecordKey(address).
constexpr char kRecordsEndKey[] = "w";
std::string RecordKey(uint64_t address) {
  std::string out = "v";
  AppendBE64(&out, address);
  return out;
}
uint64_t RecordsEnd(const Entries& entries) {
  const auto entry = entries.find(kRecordsEndKey);
  return entry != entries.end() ? LoadBE64(entry->second.data()) : 0;
}

class MemorySnapshot : public Snapshot {
 public:
  explicit MemorySnapshot(std::shared_ptr<const Entries> entries) : entries_(std::move(entries)) {}
  const std::shared_ptr<const Entries>& entries() const { return entries_; }

 private:
  std::shared_ptr<const Entries> entries_;
};

class MemoryIterator : public Iterator {
 public:
  MemoryIterator(std::shared_ptr<const Entries> entries,
                 std::string_view lower,
                 std::string_view upper)
      : entries_(std::move(entries)), upper_(upper), at_(entries_->lower_bound(lower)) {}
  bool Valid() const override { return at_ != entries_->end() && at_->first < upper_; }
  void Seek(std::string_view key) override { at_ = entries_->lower_bound(key); }
  void Next() override { ++at_; }
  std::string_view key() const override { return at_->first; }
  std::string_view value() const override { return at_->second; }
  Status status() const override { return absl::OkStatus(); }

 private:
  std::shared_ptr<const Entries> entries_;
  std::string upper_;
  Entries::const_iterator at_;
};

// The implementation of MemoryBackend, which keeps all data in a std::map. A write first copies the
// whole map if a snapshot or an iterator is still using the map. That would be slow for a large
// store, but is good enough for tests.
class Memory : public MemoryBackend {
 public:
  Memory(std::shared_ptr<const Entries> entries, AppliedPosition position)
      : entries_(std::make_shared<Entries>(*entries)),
        flushed_(std::move(entries)),
        applied_(position),
        flushed_position_(position) {}

  Status Write(const WriteBatch& batch, AppliedPosition position) override {
    MS_RETURN_IF_ERROR(batch.status());
    MutexLock lock(mu_);
    // The applied index never decreases (I4 in backend.h).
    MS_CHECK_GE(position.index, applied_.index);
    if (entries_.use_count() > 1) {
      entries_ = std::make_shared<Entries>(*entries_);
    }
    for (size_t i = 0; i < batch.count(); ++i) {
      const WriteBatch::Change change = batch.at(i);
      if (change.is_delete) {
        if (const auto entry = entries_->find(change.key); entry != entries_->end()) {
          entries_->erase(entry);
        }
      } else {
        entries_->insert_or_assign(std::string(change.key), std::string(change.value));
      }
    }
    for (const NewRecord& record : batch.records()) {
      // Record addresses must be consecutive (I5 in backend.h).
      MS_CHECK_EQ(record.address, RecordsEnd(*entries_));
      entries_->emplace(RecordKey(record.address), record.bytes.view());
      (*entries_)[kRecordsEndKey] = RecordKey(record.ref().end()).substr(1);
    }
    applied_ = position;
    unflushed_ += batch.bytes();
    return absl::OkStatus();
  }
  AppliedPosition applied() const override {
    MutexLock lock(mu_);
    return applied_;
  }
  Index flushed_applied_index() const override {
    MutexLock lock(mu_);
    return flushed_position_.index;
  }
  void RequestFlush() override {
    MutexLock lock(mu_);
    flushed_ = std::make_shared<const Entries>(*entries_);
    flushed_position_ = applied_;
    unflushed_ = 0;
  }
  Status Flush() override {
    RequestFlush();
    return absl::OkStatus();
  }
  uint64_t unflushed_bytes() const override {
    MutexLock lock(mu_);
    return unflushed_;
  }
  std::shared_ptr<const Snapshot> NewSnapshot() const override {
    return std::make_shared<MemorySnapshot>(Now());
  }
  StatusOr<bool> Get(const Snapshot* snapshot,
                     std::string_view key,
                     std::string* value) const override {
    if (snapshot == nullptr) {
      MutexLock lock(mu_);
      return Find(*entries_, key, value);
    }
    return Find(*static_cast<const MemorySnapshot*>(snapshot)->entries(), key, value);
  }
  std::unique_ptr<Iterator> NewIterator(const Snapshot* snapshot,
                                        std::string_view lower,
                                        std::string_view upper) const override {
    return std::make_unique<MemoryIterator>(
        snapshot != nullptr ? static_cast<const MemorySnapshot*>(snapshot)->entries() : Now(),
        lower, upper);
  }
  uint64_t FilesBytes() const override {
    MutexLock lock(mu_);
    uint64_t bytes = 4096;
    for (const auto& [key, value] : *entries_) {
      bytes += key.size() + value.size();
    }
    return bytes;
  }
  uint64_t records_end() const override {
    MutexLock lock(mu_);
    return RecordsEnd(*entries_);
  }
  Status ReadRecords(const Snapshot* snapshot,
                     std::span<const RecordRef> refs,
                     RecordVisitor visit) const override {
    std::string record;
    for (size_t i = 0; i < refs.size(); ++i) {
      MS_CHECK(i == 0 || refs[i - 1].address < refs[i].address);
      MS_ASSIGN_OR_RETURN(const bool found, Get(snapshot, RecordKey(refs[i].address), &record));
      if (!found || record.size() != refs[i].bytes) {
        return NotFound("store: no record has the address " + std::to_string(refs[i].address));
      }
      visit(i, record);
    }
    return absl::OkStatus();
  }
  Status CollectGarbage(const GarbageCollectionJob& job) override {
    MutexLock lock(mu_);
    std::set<std::string> live;
    for (MemoryIterator entry(entries_, job.lower, job.upper); entry.Valid(); entry.Next()) {
      const std::optional<RecordRef> ref = job.decode(entry.value());
      if (!ref) {
        return DataLoss("store: an entry has an invalid value log reference");
      }
      live.insert(RecordKey(ref->address));
    }
    entries_ = std::make_shared<Entries>(*entries_);
    std::erase_if(*entries_, [&](const auto& entry) {
      return entry.first.starts_with('v') && !live.contains(entry.first);
    });
    return absl::OkStatus();
  }
  std::unique_ptr<MemoryBackend> AfterCrash() const override {
    MutexLock lock(mu_);
    return std::make_unique<Memory>(flushed_, flushed_position_);
  }

 private:
  static bool Find(const Entries& entries, std::string_view key, std::string* value) {
    const auto entry = entries.find(key);
    if (entry == entries.end()) {
      return false;
    }
    *value = entry->second;
    return true;
  }
  std::shared_ptr<const Entries> Now() const {
    MutexLock lock(mu_);
    return entries_;
  }
  mutable Mutex mu_;
  std::shared_ptr<Entries> entries_ ABSL_GUARDED_BY(mu_);
  std::shared_ptr<const Entries> flushed_ ABSL_GUARDED_BY(mu_);
  AppliedPosition applied_ ABSL_GUARDED_BY(mu_);
  AppliedPosition flushed_position_ ABSL_GUARDED_BY(mu_);
  uint64_t unflushed_ ABSL_GUARDED_BY(mu_) = 0;
};

}  // namespace

std::unique_ptr<MemoryBackend> NewMemoryBackend() {
  return std::make_unique<Memory>(std::make_shared<const Entries>(), AppliedPosition{});
}

}  // namespace mainstay::backend
