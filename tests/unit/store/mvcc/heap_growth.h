// Measures the heap. A sanitizer's allocator is not measured, so a test may assert only upper
// bounds.
#pragma once

#include <malloc.h>

#include <cstdint>
#include <functional>

namespace mainstay::mvcc {

// The allocator caches some freed blocks, and counts them as allocated.
inline constexpr int64_t kHeapNoiseBytes = 16 << 10;

inline int64_t AllocatedHeapBytes() {
  const struct mallinfo2 heap = mallinfo2();
  return static_cast<int64_t>(heap.uordblks + heap.hblkhd);
}

// Runs `work` twice, and returns the memory that the second run has left allocated. The first run
// fills the allocator's caches.
inline int64_t HeapBytesLeftBy(const std::function<void()>& work) {
  work();
  const int64_t before = AllocatedHeapBytes();
  work();
  return AllocatedHeapBytes() - before;
}

}  // namespace mainstay::mvcc
