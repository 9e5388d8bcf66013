// A per-thread cache of small memory blocks for the objects that each request allocates. malloc's
// own per-thread cache is too small for this purpose, because an event loop allocates and frees the
// objects of hundreds of requests at a time.
//
// Threads     All functions are thread-safe. One thread may allocate a block and another return it.
// Ownership   A thread frees its cached blocks when it exits.
// Limits      A thread caches up to kCachedBlocksMax blocks in each of 16 size classes up to 1 KiB,
//             or 4.25 MiB in total. Sanitizer builds disable the cache so that it cannot hide
//             memory errors.
#pragma once

#include <cstddef>

namespace mainstay::net {

extern const size_t kCachedBlocksMax;

// Allocates `bytes` with the same alignment as operator new, reusing a block from this thread's
// cache of freed memory if possible. Never returns null.
void* TakeBlock(size_t bytes);
// Releases the memory `block`. This thread caches the block for reuse, unless the block is too
// large or the cache is full. REQUIRES: `block` came from TakeBlock(bytes).
void ReturnBlock(void* block, size_t bytes);
// Returns the number of freed memory blocks that this thread has cached for reuse.
size_t CachedBlockCount();

// Base class for objects that are allocated from the per-thread cache of memory blocks (see
// TakeBlock()).
struct InCachedBlock {
  static void* operator new(size_t bytes) { return TakeBlock(bytes); }
  static void operator delete(void* block, size_t bytes) { ReturnBlock(block, bytes); }
};

// An allocator for containers and std::allocate_shared(). It uses the per-thread cache of memory
// blocks (see TakeBlock()).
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
