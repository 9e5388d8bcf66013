// An allocator that makes nghttp2 use the block cache in net/io/block_cache.h. nghttp2 does not
// pass the size when it frees memory, so each block stores its size in a prefix.
//
// Threads     All functions are thread-safe.
#pragma once

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <new>

#include "net/io/block_cache.h"

namespace mainstay::net {

class Http2Memory {
 public:
  // Returns the allocator for a new nghttp2 session. In builds without the per-thread cache of
  // memory blocks (net/io/block_cache.h), returns null so that nghttp2 uses malloc().
  static nghttp2_mem* Functions() {
    static nghttp2_mem functions = {nullptr, Malloc, Free, Calloc, Realloc};
    return kCachedBlocksMax > 0 ? &functions : nullptr;
  }

 private:
  struct alignas(std::max_align_t) SizeTag {
    size_t bytes;
  };
  static SizeTag* TagBefore(void* data) { return static_cast<SizeTag*>(data) - 1; }

  static void* Malloc(size_t bytes, void*) {
    if (bytes > PTRDIFF_MAX - sizeof(SizeTag)) {
      return nullptr;
    }
    return new (TakeBlock(sizeof(SizeTag) + bytes)) SizeTag{bytes} + 1;
  }
  static void Free(void* data, void*) {
    if (data != nullptr) {
      ReturnBlock(TagBefore(data), sizeof(SizeTag) + TagBefore(data)->bytes);
    }
  }
  static void* Calloc(size_t count, size_t each, void*) {
    size_t bytes = 0;
    void* const data =
        __builtin_mul_overflow(count, each, &bytes) ? nullptr : Malloc(bytes, nullptr);
    return data != nullptr ? std::memset(data, 0, bytes) : nullptr;
  }
  static void* Realloc(void* old, size_t bytes, void*) {
    void* const data = Malloc(bytes, nullptr);
    if (data != nullptr && old != nullptr) {
      std::memcpy(data, old, std::min(bytes, TagBefore(old)->bytes));
      Free(old, nullptr);
    }
    return data;
  }
};

}  // namespace mainstay::net
