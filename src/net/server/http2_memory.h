// The allocator of one nghttp2 session. It counts the session's memory, and uses the block cache in
// net/io/block_cache.h. nghttp2 does not pass the size when it frees memory, so each block stores its
// size in a prefix.
//
// Threads     It is used on the session's thread.
// Ownership   It must outlive the session.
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
  Http2Memory() = default;
  Http2Memory(const Http2Memory&) = delete;
  Http2Memory& operator=(const Http2Memory&) = delete;

  // Returns the functions to create the session with.
  nghttp2_mem* functions() { return &functions_; }
  // Returns the memory that the session holds.
  size_t bytes() const { return bytes_; }

 private:
  struct alignas(std::max_align_t) SizeTag {
    size_t bytes;
  };
  static SizeTag* TagBefore(void* data) { return static_cast<SizeTag*>(data) - 1; }

  static void* Malloc(size_t bytes, void* self) {
    if (bytes > PTRDIFF_MAX - sizeof(SizeTag)) {
      return nullptr;
    }
    static_cast<Http2Memory*>(self)->bytes_ += sizeof(SizeTag) + bytes;
    return new (TakeBlock(sizeof(SizeTag) + bytes)) SizeTag{bytes} + 1;
  }
  static void Free(void* data, void* self) {
    if (data != nullptr) {
      const size_t bytes = sizeof(SizeTag) + TagBefore(data)->bytes;
      static_cast<Http2Memory*>(self)->bytes_ -= bytes;
      ReturnBlock(TagBefore(data), bytes);
    }
  }
  static void* Calloc(size_t count, size_t each, void* self) {
    size_t bytes = 0;
    void* const data = __builtin_mul_overflow(count, each, &bytes) ? nullptr : Malloc(bytes, self);
    return data != nullptr ? std::memset(data, 0, bytes) : nullptr;
  }
  static void* Realloc(void* old, size_t bytes, void* self) {
    void* const data = Malloc(bytes, self);
    if (data != nullptr && old != nullptr) {
      std::memcpy(data, old, std::min(bytes, TagBefore(old)->bytes));
      Free(old, self);
    }
    return data;
  }

  nghttp2_mem functions_ = {this, Malloc, Free, Calloc, Realloc};
  size_t bytes_ = 0;
};

}  // namespace mainstay::net
