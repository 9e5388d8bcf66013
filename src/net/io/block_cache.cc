#include "net/io/block_cache.h"

#include <array>
#include <new>
#include <utility>

#include "absl/base/config.h"

namespace mainstay::net {

// Sanitizer builds disable the cache, because reusing blocks would hide memory errors. The
// condition does not use ABSL_HAVE_ADDRESS_SANITIZER, because this build never defines that macro
// (see tools/cmake/abseil_as_installed.h).
#if defined(__SANITIZE_ADDRESS__) || ABSL_HAVE_FEATURE(address_sanitizer) || \
    defined(ABSL_HAVE_THREAD_SANITIZER)
constexpr size_t kCachedBlocksMax = 0;
#else
constexpr size_t kCachedBlocksMax = 512;
#endif

namespace {

constexpr size_t kBlockStepBytes = 64;
constexpr size_t kBlockSizeCount = 16;

struct SpareBlock {
  SpareBlock* next;
};
struct SpareList {
  SpareBlock* first = nullptr;
  size_t capacity_left = 0;
};
// This thread's lists of free blocks, one per size class. The lists have no destructor, so they
// remain usable while other thread-local objects are destroyed at thread exit.
constinit thread_local std::array<SpareList, kBlockSizeCount> spare_lists;

// The constructor enables caching in this thread's free lists (spare_lists). At thread exit, the
// destructor frees the cached blocks and disables caching.
struct SpareListsOwner {
  SpareListsOwner() { spare_lists.fill({.capacity_left = kCachedBlocksMax}); }
  ~SpareListsOwner() {
    for (SpareList& list : spare_lists) {
      list.capacity_left = 0;
      while (list.first != nullptr) {
        ::operator delete(std::exchange(list.first, list.first->next));
      }
    }
  }
};

bool IsCachedSize(size_t bytes) {
  return kCachedBlocksMax > 0 && bytes > 0 && bytes <= kBlockSizeCount * kBlockStepBytes;
}

// Allocates a new block when TakeBlock() finds the free list empty. This function is not inlined,
// so that TakeBlock() stays small enough to be inlined.
[[gnu::noinline]] void* NewCachedBlock(size_t index) {
  static thread_local const SpareListsOwner owner;
  return ::operator new((index + 1) * kBlockStepBytes);
}

}  // namespace

void* TakeBlock(size_t bytes) {
  if (!IsCachedSize(bytes)) {
    return ::operator new(bytes);
  }
  const size_t index = (bytes - 1) / kBlockStepBytes;
  SpareList& list = spare_lists[index];
  if (list.first == nullptr) {
    return NewCachedBlock(index);
  }
  ++list.capacity_left;
  SpareBlock* const block = list.first;
  list.first = block->next;
  __builtin_prefetch(list.first);
  return block;
}

void ReturnBlock(void* block, size_t bytes) {
  if (IsCachedSize(bytes)) {
    if (SpareList& list = spare_lists[(bytes - 1) / kBlockStepBytes]; list.capacity_left > 0) {
      --list.capacity_left;
      list.first = new (block) SpareBlock{list.first};
      return;
    }
  }
  ::operator delete(block);
}

size_t CachedBlockCount() {
  size_t count = 0;
  for (const SpareList& list : spare_lists) {
    for (const SpareBlock* block = list.first; block != nullptr; block = block->next) {
      ++count;
    }
  }
  return count;
}

}  // namespace mainstay::net
