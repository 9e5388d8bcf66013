#include <map>
#include <set>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/mutex.h"
#include "store/backend/backend.h"

namespace mainstay::backend {
namespace {

using Rows = std::map<std::string, std::string, std::less<>>;

// Records are rows here: 'v' and the address. The row 'w' holds the address of the next one.
constexpr char kRecordsEndKey[] = "w";
std::string RecordKey(uint64_t address) {
  std::string out = "v";
  AppendBE64(&out, address);
  return out;
}
uint64_t RecordsEnd(const Rows& rows) {
  const auto row = rows.find(kRecordsEndKey);
  return row != rows.end() ? LoadBE64(row->second.data()) : 0;
}

class MemorySnapshot : public Snapshot {
 public:
  explicit MemorySnapshot(std::shared_ptr<const Rows> rows) : rows_(std::move(rows)) {}
  const std::shared_ptr<const Rows>& rows() const { return rows_; }

 private:
  std::shared_ptr<const Rows> rows_;
};

class MemoryIterator : public Iterator {
 public:
  MemoryIterator(std::shared_ptr<const Rows> rows, std::string_view lower, std::string_view upper)
      : rows_(std::move(rows)), upper_(upper), at_(rows_->lower_bound(lower)) {}
  bool Valid() const override { return at_ != rows_->end() && at_->first < upper_; }
  void Seek(std::string_view key) override { at_ = rows_->lower_bound(key); }
  void Next() override { ++at_; }
  std::string_view key() const override { return at_->first; }
  std::string_view value() const override { return at_->second; }
  Status status() const override { return absl::OkStatus(); }

 private:
  std::shared_ptr<const Rows> rows_;
  std::string upper_;
  Rows::const_iterator at_;
};

// Rows are copied on write while a reader holds them: slow for big stores, simple for tests.
class Memory : public MemoryBackend {
 public:
  Memory(std::shared_ptr<const Rows> rows, AppliedPosition mark)
      : rows_(std::make_shared<Rows>(*rows)),
        flushed_(std::move(rows)),
        applied_(mark),
        flushed_mark_(mark) {}

  Status Write(const WriteBatch& batch, AppliedPosition mark) override {
    MS_RETURN_IF_ERROR(batch.status());
    MutexLock lock(mu_);
    MS_CHECK_GE(mark.index, applied_.index);  // I4
    if (rows_.use_count() > 1) {
      rows_ = std::make_shared<Rows>(*rows_);
    }
    for (size_t i = 0; i < batch.count(); ++i) {
      const WriteBatch::Change change = batch.at(i);
      if (change.is_delete) {
        if (const auto row = rows_->find(change.key); row != rows_->end()) {
          rows_->erase(row);
        }
      } else {
        rows_->insert_or_assign(std::string(change.key), std::string(change.value));
      }
    }
    for (const NewRecord& record : batch.records()) {
      MS_CHECK_EQ(record.address, RecordsEnd(*rows_));  // I5
      rows_->emplace(RecordKey(record.address), record.bytes.view());
      (*rows_)[kRecordsEndKey] = RecordKey(record.ref().end()).substr(1);
    }
    applied_ = mark;
    unflushed_ += batch.bytes();
    return absl::OkStatus();
  }
  AppliedPosition applied() const override {
    MutexLock lock(mu_);
    return applied_;
  }
  Index flushed_applied_index() const override {
    MutexLock lock(mu_);
    return flushed_mark_.index;
  }
  void RequestFlush() override {
    MutexLock lock(mu_);
    flushed_ = std::make_shared<const Rows>(*rows_);
    flushed_mark_ = applied_;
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
      return Find(*rows_, key, value);
    }
    return Find(*static_cast<const MemorySnapshot*>(snapshot)->rows(), key, value);
  }
  std::unique_ptr<Iterator> NewIterator(const Snapshot* snapshot,
                                        std::string_view lower,
                                        std::string_view upper) const override {
    return std::make_unique<MemoryIterator>(
        snapshot != nullptr ? static_cast<const MemorySnapshot*>(snapshot)->rows() : Now(), lower,
        upper);
  }
  uint64_t FilesBytes() const override {
    MutexLock lock(mu_);
    uint64_t bytes = 4096;
    for (const auto& [key, value] : *rows_) {
      bytes += key.size() + value.size();
    }
    return bytes;
  }
  uint64_t records_end() const override {
    MutexLock lock(mu_);
    return RecordsEnd(*rows_);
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
    for (MemoryIterator row(rows_, job.lower, job.upper); row.Valid(); row.Next()) {
      const std::optional<RecordRef> ref = job.decode(row.value());
      if (!ref) {
        return DataLoss("store: a row does not name its record");
      }
      live.insert(RecordKey(ref->address));
    }
    rows_ = std::make_shared<Rows>(*rows_);
    std::erase_if(*rows_, [&](const auto& row) {
      return row.first.starts_with('v') && !live.contains(row.first);
    });
    return absl::OkStatus();
  }
  std::unique_ptr<MemoryBackend> AfterCrash() const override {
    MutexLock lock(mu_);
    return std::make_unique<Memory>(flushed_, flushed_mark_);
  }

 private:
  static bool Find(const Rows& rows, std::string_view key, std::string* value) {
    const auto row = rows.find(key);
    if (row == rows.end()) {
      return false;
    }
    *value = row->second;
    return true;
  }
  std::shared_ptr<const Rows> Now() const {
    MutexLock lock(mu_);
    return rows_;
  }
  mutable Mutex mu_;
  std::shared_ptr<Rows> rows_ ABSL_GUARDED_BY(mu_);
  std::shared_ptr<const Rows> flushed_ ABSL_GUARDED_BY(mu_);
  AppliedPosition applied_ ABSL_GUARDED_BY(mu_);
  AppliedPosition flushed_mark_ ABSL_GUARDED_BY(mu_);
  uint64_t unflushed_ ABSL_GUARDED_BY(mu_) = 0;
};

}  // namespace

std::unique_ptr<MemoryBackend> NewMemoryBackend() {
  return std::make_unique<Memory>(std::make_shared<const Rows>(), AppliedPosition{});
}

}  // namespace mainstay::backend
