#include "store/backend/memtable.h"

#include <rocksdb/memtablerep.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>
#include <iterator>
#include <new>
#include <string_view>
#include <utility>
#include <vector>

#include "base/common/mutex.h"

namespace mainstay::backend {
namespace {

using Comparator = rocksdb::MemTableRep::KeyComparator;
// A run is a sorted list of memtable entries. No two entries compare equal, because each has its
// own sequence number.
using Run = std::vector<const char*>;
using Runs = std::vector<std::shared_ptr<const Run>>;

// RocksDB appends a trailer to each user key, with the sequence number and the operation type.
constexpr size_t kTrailerBytes = 8;

std::string_view UserKey(const char* entry) {
  const rocksdb::Slice key = rocksdb::GetLengthPrefixedSlice(entry);
  return {key.data(), key.size() - kTrailerBytes};
}

// Sorts memtable entries by key. The keys are scattered in memory, so comparing them directly would
// cause many CPU cache misses. Instead, the sorter copies eight bytes of each key into an array,
// and sorts that array. It resolves ties recursively, using later bytes of the keys.
class Sorter {
 public:
  explicit Sorter(const Comparator& compare) : compare_(compare) {}

  Run Sort(const Run& entries) const {
    std::vector<Item> items;
    items.reserve(entries.size());
    for (const char* entry : entries) {
      items.push_back({0, entry});
    }
    SortItems(items.data(), items.data() + items.size(), 0, 0);
    Run out;
    out.reserve(items.size());
    for (const Item& item : items) {
      out.push_back(item.entry);
    }
    return out;
  }

 private:
  struct Item {
    uint64_t head;
    const char* entry;
  };
  // A group of at most this many entries is sorted by comparing the full keys.
  static constexpr ptrdiff_t kFew = 12;
  // The recursion limit of SortItems(). At this depth, the remaining ties are resolved by comparing
  // the full keys.
  static constexpr int kDepthMax = 8;

  // Sorts [begin, end). All keys in that range are known to have the same first `shared` bytes.
  void SortItems(Item* begin, Item* end, size_t shared, int depth) const {
    const auto by_key = [this](const Item& a, const Item& b) {
      return compare_(a.entry, b.entry) < 0;
    };
    if (std::is_sorted(begin, end, by_key)) {
      // This case is common, because backend keys are mostly revisions, which are written in order.
      return;
    }
    if (std::is_sorted(std::make_reverse_iterator(end), std::make_reverse_iterator(begin),
                       by_key)) {
      // The entries are in descending order, so reversing sorts them. This happens when one key is
      // written repeatedly, because RocksDB sorts the newest write of a key first.
      std::reverse(begin, end);
      return;
    }
    if (end - begin <= kFew || depth == kDepthMax) {
      std::sort(begin, end, by_key);
      return;
    }
    shared = SharedBytes(begin, end, shared);
    for (Item* item = begin; item != end; ++item) {
      item->head = Head(UserKey(item->entry).substr(shared));
    }
    std::sort(begin, end, [](const Item& a, const Item& b) { return a.head < b.head; });
    for (Item* group = begin; group != end;) {
      Item* const next =
          std::find_if(group, end, [group](const Item& i) { return i.head != group->head; });
      SortItems(group, next, shared, depth + 1);
      group = next;
    }
  }
  static size_t SharedBytes(const Item* begin, const Item* end, size_t known) {
    const std::string_view first = UserKey(begin->entry);
    size_t shared = first.size();
    for (const Item* item = begin + 1; item != end && shared > known; ++item) {
      const std::string_view key = UserKey(item->entry);
      const size_t size = std::min(shared, key.size());
      shared = known;
      while (shared < size && first[shared] == key[shared]) {
        ++shared;
      }
    }
    return shared;
  }
  // Returns the first eight bytes of `key` as a big-endian number. A shorter key is padded with
  // zeros. Equal results do not imply equal keys.
  static uint64_t Head(std::string_view key) {
    uint64_t out = 0;
    for (size_t i = 0; i < sizeof out; ++i) {
      out = out << 8 | (i < key.size() ? static_cast<unsigned char>(key[i]) : 0U);
    }
    return out;
  }

  const Comparator& compare_;
};

// Holds all memtable entries whose keys start with the same byte.
class Partition {
 public:
  Partition() : last_(blocks_.emplace_back(std::make_unique<Block>()).get()), read_(last_) {}

  // Appends an entry without locking. Only the writer thread may call this.
  void Add(const char* entry) {
    const size_t count = count_.load(std::memory_order_relaxed);
    if (count % kBlockEntries == 0 && count > 0) {
      last_->next = blocks_.emplace_back(std::make_unique<Block>()).get();
      last_ = last_->next;
    }
    last_->entries[count % kBlockEntries] = entry;
    // The release store publishes the new entry to readers.
    count_.store(count + 1, std::memory_order_release);
  }

  // Returns all entries added so far, as a few sorted lists ("runs"). Each run is more than twice
  // as long as the next one, so there are only O(log n) runs. Thread-safe.
  std::shared_ptr<const Runs> Sorted(const Comparator& compare) {
    MutexLock lock(mu_);
    const size_t count = count_.load(std::memory_order_acquire);
    if (count == sorted_) {
      return runs_;
    }
    Run fresh;
    fresh.reserve(count - sorted_);
    for (; sorted_ < count; ++sorted_) {
      if (sorted_ % kBlockEntries == 0 && sorted_ > 0) {
        read_ = read_->next;
      }
      fresh.push_back(read_->entries[sorted_ % kBlockEntries]);
    }
    fresh = Sorter(compare).Sort(fresh);
    auto runs = std::make_shared<Runs>(*runs_);
    while (!runs->empty() && runs->back()->size() <= 2 * fresh.size()) {
      fresh = Merge(*runs->back(), fresh, compare);
      runs->pop_back();
    }
    runs->push_back(std::make_shared<const Run>(std::move(fresh)));
    runs_ = std::move(runs);
    return runs_;
  }

 private:
  static constexpr size_t kBlockEntries = 511;
  struct Block {
    std::array<const char*, kBlockEntries> entries;
    Block* next = nullptr;
  };
  static Run Merge(const Run& a, const Run& b, const Comparator& compare) {
    Run out;
    out.reserve(a.size() + b.size());
    if (compare(b.back(), a.front()) < 0) {
      out.insert(out.end(), b.begin(), b.end());
      out.insert(out.end(), a.begin(), a.end());
    } else if (compare(a.back(), b.front()) < 0) {
      out.insert(out.end(), a.begin(), a.end());
      out.insert(out.end(), b.begin(), b.end());
    } else {
      std::merge(a.begin(), a.end(), b.begin(), b.end(), std::back_inserter(out),
                 [&](const char* x, const char* y) { return compare(x, y) < 0; });
    }
    return out;
  }

  // The list of entries in insertion order, its last block and its number of entries. Only the
  // writer thread modifies these three fields, so they need no lock.
  std::vector<std::unique_ptr<Block>> blocks_;
  Block* last_;
  std::atomic<size_t> count_ = 0;

  Mutex mu_;
  Block* read_ ABSL_GUARDED_BY(mu_);
  size_t sorted_ ABSL_GUARDED_BY(mu_) = 0;
  std::shared_ptr<const Runs> runs_ ABSL_GUARDED_BY(mu_) = std::make_shared<const Runs>();
};

class Table;

// Frees the heap memory of a destroyed iterator, with a delay.
//
// RocksDB expects iterators to live in its arena, so it calls their destructors but never frees
// them. We cannot use the arena, because its type is not public. So our iterators are on the heap
// and free themselves.
//
// The delay is needed because RocksDB may touch the memory just after the destructor. The memory is
// freed when the same thread destroys its next iterator.
void FreeLater(void* memory) {
  struct Last {
    void* memory = nullptr;
    ~Last() { ::operator delete(memory); }
  };
  static thread_local Last last;
  ::operator delete(std::exchange(last.memory, memory));
}

// Iterates over a memtable in key order, one Partition (the keys with the same first byte) at a
// time. The iterator misses entries that are added to a Partition while it is reading that
// Partition. RocksDB would skip those entries anyway, because they are newer than the reader's
// snapshot.
class TableIterator final : public rocksdb::MemTableRep::Iterator {
 public:
  // `deleted` tells how the iterator will be destroyed. Pass true if the caller will use `delete`.
  // Pass false if the caller will only run the destructor, as RocksDB does for iterators that it
  // believes to be in its arena. The destructor then frees the iterator's memory.
  TableIterator(Table& table, bool deleted) : table_(table), deleted_(deleted) {}
  TableIterator(const TableIterator&) = delete;
  TableIterator& operator=(const TableIterator&) = delete;
  ~TableIterator() override {
    if (!deleted_) {
      FreeLater(this);
    }
  }

  bool Valid() const override { return entry_ != nullptr; }
  const char* key() const override { return entry_; }
  void Next() override {
    RunCursor& cursor = cursors_[current_];
    ++cursor.at;
    if (cursor.at + kAhead < cursor.run->size()) {
      // Prefetch the entry that is kAhead positions ahead. Entries that are adjacent in key order
      // are scattered in memory, so each would otherwise cause CPU cache misses.
      __builtin_prefetch((*cursor.run)[cursor.at + kAhead]);
      __builtin_prefetch((*cursor.run)[cursor.at + kAhead] + 64);
      __builtin_prefetch((*cursor.run)[cursor.at + kAhead] + 128);
    }
    SelectLeast();
    EnterNextPartitions();
  }
  void Prev() override {
    SelectGreatestBefore();
    EnterPartitionsBefore();
  }
  void Seek(const rocksdb::Slice& internal_key, const char* /*memtable_key*/) override;
  void SeekForPrev(const rocksdb::Slice& internal_key, const char* /*memtable_key*/) override;
  void SeekToFirst() override {
    Enter(0, /*at_end=*/false);
    SelectLeast();
    EnterNextPartitions();
  }
  void SeekToLast() override {
    Enter(kPartitions - 1, /*at_end=*/true);
    SelectGreatestBefore();
    EnterPartitionsBefore();
  }

  static constexpr size_t kPartitions = 256;
  static constexpr size_t kAhead = 4;

 private:
  // The iterator merges several sorted lists of entries. A RunCursor is its position in one list,
  // `run`. `at` is the index of the next entry to take from that list.
  struct RunCursor {
    const Run* run;
    size_t at;
  };
  void Enter(size_t partition, bool at_end);
  void EnterNextPartitions() {
    while (entry_ == nullptr && partition_ < kPartitions - 1) {
      Enter(partition_ + 1, /*at_end=*/false);
      SelectLeast();
    }
  }
  void EnterPartitionsBefore() {
    while (entry_ == nullptr && partition_ > 0) {
      Enter(partition_ - 1, /*at_end=*/true);
      SelectGreatestBefore();
    }
  }
  void SelectLeast();
  void SelectGreatestBefore();

  Table& table_;
  const bool deleted_;
  size_t partition_ = 0;
  std::shared_ptr<const Runs> runs_;  // The sorted lists of entries that the iterator is merging.
  std::vector<RunCursor> cursors_;
  size_t current_ = 0;  // Index in cursors_ of the cursor that points to entry_.
  const char* entry_ = nullptr;
};

class Table : public rocksdb::MemTableRep {
 public:
  Table(const Comparator& compare, rocksdb::Allocator* allocator)
      : MemTableRep(allocator), compare_(compare) {
    bytes_.store(0, std::memory_order_release);  // Pairs with the acquire load in Bytes().
  }
  Table(const Table&) = delete;
  Table& operator=(const Table&) = delete;
  ~Table() override {
    for (const std::atomic<Partition*>& partition : partitions_) {
      delete partition.load(std::memory_order_relaxed);
    }
  }

  void Insert(rocksdb::KeyHandle handle) override {
    const size_t bytes = Bytes();
    const char* const entry = static_cast<const char*>(handle);
    std::atomic<Partition*>& slot =
        partitions_[PartitionOf(rocksdb::GetLengthPrefixedSlice(entry))];
    Partition* partition = slot.load(std::memory_order_relaxed);
    if (partition == nullptr) {
      partition = new Partition();
      slot.store(partition, std::memory_order_release);
    }
    partition->Add(entry);
    bytes_.store(bytes + kBytesPerEntry, std::memory_order_release);
  }
  bool Contains(const char* key) const override {
    const rocksdb::Slice wanted = rocksdb::GetLengthPrefixedSlice(key);
    const std::shared_ptr<const Runs> runs = Sorted(PartitionOf(wanted));
    return runs != nullptr && std::any_of(runs->begin(), runs->end(), [&](const auto& run) {
             return std::binary_search(
                 run->begin(), run->end(), key,
                 [this](const char* a, const char* b) { return compare_(a, b) < 0; });
           });
  }
  size_t ApproximateMemoryUsage() override { return Bytes(); }
  // Wraps RocksDB's default Get() to fix a memory leak. The default Get() obtains an iterator from
  // GetDynamicPrefixIterator() and never frees it, so this method frees the iterator afterwards.
  void Get(const rocksdb::LookupKey& key,
           void* arguments,
           bool (*wants_more)(void*, const char*)) override {
    MemTableRep::Get(key, arguments, wants_more);
    IteratorOfGet() = nullptr;
  }
  Iterator* GetDynamicPrefixIterator(rocksdb::Arena* arena) override {
    if (arena != nullptr) {
      return GetIterator(arena);
    }
    IteratorOfGet() = std::make_unique<TableIterator>(*this, /*deleted=*/true);
    return IteratorOfGet().get();
  }
  Iterator* GetIterator(rocksdb::Arena* arena) override {
    return new TableIterator(*this, /*deleted=*/arena == nullptr);
  }

  static size_t PartitionOf(const rocksdb::Slice& internal_key) {
    return internal_key.size() > kTrailerBytes ? static_cast<unsigned char>(internal_key[0]) : 0;
  }
  // Returns the entries whose keys start with the byte `partition`, as a few sorted lists. Returns
  // null if there are no such entries.
  std::shared_ptr<const Runs> Sorted(size_t partition) const {
    Partition* const found =
        Bytes() > 0 ? partitions_[partition].load(std::memory_order_acquire) : nullptr;
    return found != nullptr ? found->Sorted(compare_) : nullptr;
  }
  const Comparator& compare() const { return compare_; }

 private:
  // Returns the bytes that this memtable uses for pointers to its entries.
  //
  // Every operation calls this method first, to avoid false reports from ThreadSanitizer. RocksDB
  // may construct a memtable on one thread and use it on another, under locks that ThreadSanitizer
  // cannot see. This acquire load pairs with the constructor's release store, and so shows
  // ThreadSanitizer that the construction came first.
  size_t Bytes() const { return bytes_.load(std::memory_order_acquire); }

  static std::unique_ptr<TableIterator>& IteratorOfGet() {
    static thread_local std::unique_ptr<TableIterator> iterator;
    return iterator;
  }
  // The memory overhead of one memtable entry, which is two pointers. One is in a list in insertion
  // order (Partition::Block), and the other is in a sorted list (Run).
  static constexpr size_t kBytesPerEntry = 2 * sizeof(const char*);

  const Comparator& compare_;
  std::array<std::atomic<Partition*>, TableIterator::kPartitions> partitions_{};
  std::atomic<size_t> bytes_ = 0;
};

void TableIterator::Enter(size_t partition, bool at_end) {
  partition_ = partition;
  runs_ = table_.Sorted(partition);
  cursors_.clear();
  entry_ = nullptr;
  if (runs_ != nullptr) {
    for (const std::shared_ptr<const Run>& run : *runs_) {
      cursors_.push_back({run.get(), at_end ? run->size() : 0});
    }
  }
}

void TableIterator::SelectLeast() {
  entry_ = nullptr;
  for (size_t i = 0; i < cursors_.size(); ++i) {
    const RunCursor& cursor = cursors_[i];
    if (cursor.at == cursor.run->size()) {
      continue;
    }
    const char* const entry = (*cursor.run)[cursor.at];
    if (entry_ == nullptr || table_.compare()(entry, entry_) < 0) {
      entry_ = entry;
      current_ = i;
    }
  }
}

void TableIterator::SelectGreatestBefore() {
  entry_ = nullptr;
  for (size_t i = 0; i < cursors_.size(); ++i) {
    const RunCursor& cursor = cursors_[i];
    if (cursor.at == 0) {
      continue;
    }
    const char* const entry = (*cursor.run)[cursor.at - 1];
    if (entry_ == nullptr || table_.compare()(entry, entry_) > 0) {
      entry_ = entry;
      current_ = i;
    }
  }
  if (entry_ != nullptr) {
    --cursors_[current_].at;
  }
}

void TableIterator::Seek(const rocksdb::Slice& internal_key, const char*) {
  Enter(Table::PartitionOf(internal_key), /*at_end=*/false);
  for (RunCursor& cursor : cursors_) {
    cursor.at =
        static_cast<size_t>(std::partition_point(cursor.run->begin(), cursor.run->end(),
                                                 [&](const char* entry) {
                                                   return table_.compare()(entry, internal_key) < 0;
                                                 }) -
                            cursor.run->begin());
  }
  SelectLeast();
  EnterNextPartitions();
}

void TableIterator::SeekForPrev(const rocksdb::Slice& internal_key, const char*) {
  Seek(internal_key, nullptr);
  if (!Valid()) {
    SeekToLast();
  } else if (table_.compare()(entry_, internal_key) > 0) {
    Prev();
  }
}

class Factory : public rocksdb::MemTableRepFactory {
 public:
  using MemTableRepFactory::CreateMemTableRep;
  rocksdb::MemTableRep* CreateMemTableRep(const Comparator& compare,
                                          rocksdb::Allocator* allocator,
                                          const rocksdb::SliceTransform*,
                                          rocksdb::Logger*) override {
    return new Table(compare, allocator);
  }
  const char* Name() const override { return "MainstayMemtables"; }
};

}  // namespace

std::shared_ptr<rocksdb::MemTableRepFactory> NewMemtables() {
  return std::make_shared<Factory>();
}

}  // namespace mainstay::backend
