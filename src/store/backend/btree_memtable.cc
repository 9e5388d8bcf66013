#include "store/backend/btree_memtable.h"

#include <array>
#include <atomic>
#include <cstdint>
#include <iterator>
#include <new>
#include <string>
#include <string_view>

#include "absl/container/btree_set.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/mutex.h"

namespace mainstay::backend {
namespace {

// One put or delete in a memtable.
struct MemtableEntry {
  // `bytes` begins with the length of an internal key and with that key, which is our key followed
  // by eight bytes of RocksDB's.
  explicit MemtableEntry(const char* bytes) : encoded(bytes) {
    const rocksdb::Slice internal_key = rocksdb::GetLengthPrefixedSlice(bytes);
    char padded[2 * sizeof(uint64_t)] = {};
    std::string_view(internal_key.data(), internal_key.size() - 8).copy(padded, sizeof padded);
    head = LoadBE64(padded);
    tail = LoadBE64(padded + sizeof(uint64_t));
  }

  // The first 16 bytes of the key, padded with zeros. A greater key never has lower numbers.
  uint64_t head, tail;
  const char* encoded;  // It is immutable, and lives as long as the memtable.
};

struct MemtableOrder {
  bool operator()(const MemtableEntry& a, const MemtableEntry& b) const {
    return a.head != b.head   ? a.head < b.head
           : a.tail != b.tail ? a.tail < b.tail
                              : (*compare)(a.encoded, b.encoded) < 0;
  }
  const rocksdb::MemTableRep::KeyComparator* compare;
};

class BtreeMemtable : public rocksdb::MemTableRep {
 public:
  BtreeMemtable(const KeyComparator& compare, rocksdb::Allocator* allocator)
      : MemTableRep(allocator), entries_(MemtableOrder{&compare}), newest_(entries_.end()) {}
  BtreeMemtable(const BtreeMemtable&) = delete;
  BtreeMemtable& operator=(const BtreeMemtable&) = delete;
  // The lock shows ThreadSanitizer that the readers are done. It cannot see RocksDB's reference count.
  ~BtreeMemtable() override { MutexLock lock(mu_); }

  void Insert(rocksdb::KeyHandle handle) override {
    const MemtableEntry entry(static_cast<const char*>(handle));
    MutexLock lock(mu_);
    newest_ = entries_.insert(newest_, entry);
    // No two entries are equal, because each has its own sequence number.
    MS_CHECK(newest_->encoded == entry.encoded);
    bytes_.store(entries_.size() * kBytesPerEntry, std::memory_order_relaxed);
  }
  bool Contains(const char* key) const override {
    MutexLock lock(mu_);
    return entries_.contains(MemtableEntry(key));
  }
  size_t ApproximateMemoryUsage() override { return bytes_.load(std::memory_order_relaxed); }
  Iterator* GetIterator(rocksdb::Arena* arena) override;

 private:
  class Cursor;
  class ArenaCursor;
  using Entries = absl::btree_set<MemtableEntry, MemtableOrder>;
  // The tree's nodes are about three quarters full.
  static constexpr size_t kBytesPerEntry = sizeof(MemtableEntry) * 4 / 3;

  mutable Mutex mu_;
  Entries entries_ ABSL_GUARDED_BY(mu_);
  Entries::const_iterator newest_ ABSL_GUARDED_BY(mu_);  // The next entry often follows this one.
  std::atomic<size_t> bytes_ = 0;
};

// An insertion invalidates the tree's iterators, so a Cursor copies a run of entries at a time. It may
// therefore miss the entries that are inserted after a seek. RocksDB would skip those anyway, because
// they are newer than the snapshot of the read.
class BtreeMemtable::Cursor : public Iterator {
 public:
  explicit Cursor(const BtreeMemtable& table) : table_(table) {}

  bool Valid() const override { return at_ < count_; }
  const char* key() const override { return run_[at_]; }
  void Next() override {
    if (++at_ == run_.size()) {
      const MemtableEntry last(run_.back());
      MoveTo([&last](const Entries& all) { return all.upper_bound(last); });
    }
  }
  void Prev() override {
    const MemtableEntry current(key());
    MoveTo([&current](const Entries& all) { return Before(all, all.lower_bound(current)); });
  }
  void Seek(const rocksdb::Slice& internal_key, const char*) override {
    const MemtableEntry target = Target(internal_key);
    MoveTo([&target](const Entries& all) { return all.lower_bound(target); });
  }
  void SeekForPrev(const rocksdb::Slice& internal_key, const char*) override {
    const MemtableEntry target = Target(internal_key);
    MoveTo([&target](const Entries& all) { return Before(all, all.upper_bound(target)); });
  }
  void SeekToFirst() override {
    MoveTo([](const Entries& all) { return all.begin(); });
  }
  void SeekToLast() override {
    MoveTo([](const Entries& all) { return Before(all, all.end()); });
  }

 private:
  // Returns the entry before `at`, or the end if there is none.
  static Entries::const_iterator Before(const Entries& all, Entries::const_iterator at) {
    return at == all.begin() ? all.end() : std::prev(at);
  }
  // The result is valid until the next call.
  MemtableEntry Target(const rocksdb::Slice& internal_key) {
    target_.clear();
    AppendVarint(&target_, internal_key.size());
    return MemtableEntry(target_.append(internal_key.data(), internal_key.size()).data());
  }
  // Copies the run that begins at the position which `find` returns.
  template <class Find>
  void MoveTo(const Find& find) {
    at_ = count_ = 0;
    MutexLock lock(table_.mu_);
    const Entries& all = table_.entries_;
    for (auto next = find(all); next != all.end() && count_ < run_.size(); ++next) {
      run_[count_++] = next->encoded;
    }
  }

  const BtreeMemtable& table_;
  std::array<const char*, 64> run_{};
  size_t at_ = 0, count_ = 0;
  std::string target_;
};

// Frees the memory of the object whose first base class it is, as the last step of its destruction.
class OwnMemory {
 public:
  explicit OwnMemory(void* memory) : memory_(memory) {}
  OwnMemory(const OwnMemory&) = delete;
  OwnMemory& operator=(const OwnMemory&) = delete;
  ~OwnMemory() { ::operator delete(memory_); }

 private:
  void* const memory_;
};

// If RocksDB passes an arena, it later destroys the iterator without freeing it. RocksDB's public
// headers offer no way to allocate from that arena, so this Cursor frees itself.
class BtreeMemtable::ArenaCursor final : private OwnMemory, public Cursor {
 public:
  ArenaCursor(void* memory, const BtreeMemtable& table) : OwnMemory(memory), Cursor(table) {}
};

rocksdb::MemTableRep::Iterator* BtreeMemtable::GetIterator(rocksdb::Arena* arena) {
  if (arena == nullptr) {
    return new Cursor(*this);
  }
  void* const memory = ::operator new(sizeof(ArenaCursor));
  return new (memory) ArenaCursor(memory, *this);
}

class BtreeMemtables : public rocksdb::MemTableRepFactory {
 public:
  const char* Name() const override { return "MainstayBtreeMemtables"; }
  using MemTableRepFactory::CreateMemTableRep;
  rocksdb::MemTableRep* CreateMemTableRep(const rocksdb::MemTableRep::KeyComparator& compare,
                                          rocksdb::Allocator* allocator,
                                          const rocksdb::SliceTransform*,
                                          rocksdb::Logger*) override {
    return new BtreeMemtable(compare, allocator);
  }
};

}  // namespace

std::shared_ptr<rocksdb::MemTableRepFactory> NewBtreeMemtables() {
  return std::make_shared<BtreeMemtables>();
}

}  // namespace mainstay::backend
