// Small blocks of memory that each thread keeps for its next calls. Hundreds of calls begin and end
// together, which is more than the allocator's own cache for a thread holds.
//
// Threads     Any. A block may be returned on another thread than the one that took it.
// Ownership   A thread frees what it keeps when it ends.
// Limits      A thread keeps kCachedBlocksMax blocks of each of 16 sizes up to 1 KiB, which is
//             4.25 MiB at most. Under a sanitizer it keeps none, so that no bug is hidden.
#pragma once

#include <cstddef>

namespace mainstay::net {

extern const size_t kCachedBlocksMax;

// Never returns null. The block is aligned like one from operator new.
void* TakeBlock(size_t bytes);
// REQUIRES: `block` came from TakeBlock(bytes).
void ReturnBlock(void* block, size_t bytes);
// The number of blocks that this thread keeps.
size_t CachedBlockCount();

// The base of a class whose objects live in such blocks.
struct InCachedBlock {
  static void* operator new(size_t bytes) { return TakeBlock(bytes); }
  static void operator delete(void* block, size_t bytes) { ReturnBlock(block, bytes); }
};

// The same for containers and std::allocate_shared().
template <class T>
struct CachedBlockAllocator {
  using value_type = T;
  CachedBlockAllocator() = default;
  template <class U>
  explicit CachedBlockAllocator(const CachedBlockAllocator<U>&) {}
  T* allocate(size_t count) { return static_cast<T*>(TakeBlock(count * sizeof(T))); }
  void deallocate(T* block, size_t count) { ReturnBlock(block, count * sizeof(T)); }
  bool operator==(const CachedBlockAllocator&) const = default;
};

}  // namespace mainstay::net
