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
// Entries in order. No two are equal: each has a sequence number of its own.
using Run = std::vector<const char*>;
using Runs = std::vector<std::shared_ptr<const Run>>;

// Behind the user key stand its sequence number and its kind.
constexpr size_t kTrailerBytes = 8;

std::string_view UserKey(const char* entry) {
  const rocksdb::Slice key = rocksdb::GetLengthPrefixedSlice(entry);
  return {key.data(), key.size() - kTrailerBytes};
}

// Sorts entries by eight bytes of their keys at a time, so that few comparisons look at the keys
// themselves, which lie all over the memory.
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
  // Fewer are compared by their keys at once.
  static constexpr ptrdiff_t kFew = 12;
  // Keys that are still equal so deep are long and strange.
  static constexpr int kDepthMax = 8;

  // The first `shared` bytes of all keys are known to be the same.
  void SortItems(Item* begin, Item* end, size_t shared, int depth) const {
    const auto by_key = [this](const Item& a, const Item& b) {
      return compare_(a.entry, b.entry) < 0;
    };
    if (std::is_sorted(begin, end, by_key)) {
      return;  // as revision rows come
    }
    if (std::is_sorted(std::make_reverse_iterator(end), std::make_reverse_iterator(begin),
                       by_key)) {
      std::reverse(begin, end);  // one key again and again, the newest first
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
  // Keys that end sooner count as if zeros followed: equal heads say nothing.
  static uint64_t Head(std::string_view key) {
    uint64_t out = 0;
    for (size_t i = 0; i < sizeof out; ++i) {
      out = out << 8 | (i < key.size() ? static_cast<unsigned char>(key[i]) : 0U);
    }
    return out;
  }

  const Comparator& compare_;
};

// The entries of one space.
class Partition {
 public:
  Partition() : last_(blocks_.emplace_back(std::make_unique<Block>()).get()), read_(last_) {}

  // The writer's.
  void Add(const char* entry) {
    const size_t count = count_.load(std::memory_order_relaxed);
    if (count % kBlockEntries == 0 && count > 0) {
      last_->next = blocks_.emplace_back(std::make_unique<Block>()).get();
      last_ = last_->next;
    }
    last_->entries[count % kBlockEntries] = entry;
    count_.store(count + 1, std::memory_order_release);  // after what it counts
  }

  // All that were added before the call. Any thread. Each run is more than twice as long as the
  // next, so there are few.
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

  // The writer's.
  std::vector<std::unique_ptr<Block>> blocks_;
  Block* last_;
  std::atomic<size_t> count_ = 0;

  Mutex mu_;
  Block* read_ ABSL_GUARDED_BY(mu_);
  size_t sorted_ ABSL_GUARDED_BY(mu_) = 0;
  std::shared_ptr<const Runs> runs_ ABSL_GUARDED_BY(mu_) = std::make_shared<const Runs>();
};

class Table;

// Memory of iterators that were destroyed but not deleted. The engine expects them in an arena,
// whose type is not public, and only calls their destructors. The caller may still touch the memory
// afterwards, so it is freed when the thread destroys its next iterator.
void FreeLater(void* memory) {
  struct Last {
    void* memory = nullptr;
    ~Last() { ::operator delete(memory); }
  };
  static thread_local Last last;
  ::operator delete(std::exchange(last.memory, memory));
}

// Goes through the spaces in order, each as it stood when the iterator came there: what was added
// since belongs to later sequence numbers than its reader sees.
class TableIterator final : public rocksdb::MemTableRep::Iterator {
 public:
  // `deleted`: by who gets it, as usual; else only its destructor is called.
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
    RunCursor& place = cursors_[current_];
    ++place.at;
    if (place.at + kAhead < place.run->size()) {
      // Neighbours in order lie far apart: they are asked for before they are needed.
      __builtin_prefetch((*place.run)[place.at + kAhead]);
      __builtin_prefetch((*place.run)[place.at + kAhead] + 64);
      __builtin_prefetch((*place.run)[place.at + kAhead] + 128);
    }
    SelectLeast();
    EnterNextPartitions();
  }
  void Prev() override {
    SelectGreatestBefore();
    EnterPartitionsBefore();
  }
  void Seek(const rocksdb::Slice& internal_key, const char* /*the same*/) override;
  void SeekForPrev(const rocksdb::Slice& internal_key, const char* /*the same*/) override;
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
  // In each run: the first entry that is not before the current one.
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
  std::shared_ptr<const Runs> runs_;  // of the space
  std::vector<RunCursor> cursors_;
  size_t current_ = 0;  // place of entry_
  const char* entry_ = nullptr;
};

class Table : public rocksdb::MemTableRep {
 public:
  Table(const Comparator& compare, rocksdb::Allocator* allocator)
      : MemTableRep(allocator), compare_(compare) {
    bytes_.store(0, std::memory_order_release);  // for Bytes()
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
    std::atomic<Partition*>& place = partitions_[PartitionOf(rocksdb::GetLengthPrefixedSlice(entry))];
    Partition* partition = place.load(std::memory_order_relaxed);
    if (partition == nullptr) {
      partition = new Partition();
      place.store(partition, std::memory_order_release);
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
  // The engine's own, but for one thing: it never deletes the iterator that it asks for.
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
  // Null if the space is empty.
  std::shared_ptr<const Runs> Sorted(size_t partition) const {
    Partition* const found = Bytes() > 0 ? partitions_[partition].load(std::memory_order_acquire) : nullptr;
    return found != nullptr ? found->Sorted(compare_) : nullptr;
  }
  const Comparator& compare() const { return compare_; }

 private:
  // Each use begins with this. The thread that asks for a flush makes the next table, and the engine
  // hands it over by locks that ThreadSanitizer does not see.
  size_t Bytes() const { return bytes_.load(std::memory_order_acquire); }

  static std::unique_ptr<TableIterator>& IteratorOfGet() {
    static thread_local std::unique_ptr<TableIterator> iterator;
    return iterator;
  }
  // In a block and in a run.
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
    const RunCursor& place = cursors_[i];
    if (place.at == place.run->size()) {
      continue;
    }
    const char* const entry = (*place.run)[place.at];
    if (entry_ == nullptr || table_.compare()(entry, entry_) < 0) {
      entry_ = entry;
      current_ = i;
    }
  }
}

void TableIterator::SelectGreatestBefore() {
  entry_ = nullptr;
  for (size_t i = 0; i < cursors_.size(); ++i) {
    const RunCursor& place = cursors_[i];
    if (place.at == 0) {
      continue;
    }
    const char* const entry = (*place.run)[place.at - 1];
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
  for (RunCursor& place : cursors_) {
    place.at =
        static_cast<size_t>(std::partition_point(place.run->begin(), place.run->end(),
                                                 [&](const char* entry) {
                                                   return table_.compare()(entry, internal_key) < 0;
                                                 }) -
                            place.run->begin());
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
