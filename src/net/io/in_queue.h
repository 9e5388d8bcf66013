// InQueue is a contiguous buffer for input that a decoder has not consumed yet.
//
// Invariants  I1 Consume() never copies more bytes than have been consumed, so decoding takes
//                linear time.
//             I2 An empty queue holds no heap memory.
// Threads     InQueue is not thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace mainstay::net {

class InQueue {
 public:
  void Append(std::string_view bytes) { bytes_.append(bytes); }
  // Reserves capacity for `total` unconsumed bytes.
  void Reserve(size_t total) { bytes_.reserve(at_ + total); }
  // Removes the first `n` bytes and invalidates view(). REQUIRES: n <= size().
  void Consume(size_t n) {
    at_ += n;
    if (n > 0 && at_ >= size()) {
      moved_bytes_ += size();
      std::string(view()).swap(bytes_);
      at_ = 0;
    }
  }
  void clear() { Consume(size()); }

  std::string_view view() const { return std::string_view(bytes_).substr(at_); }
  size_t size() const { return bytes_.size() - at_; }
  bool empty() const { return size() == 0; }
  size_t held_bytes() const { return empty() ? 0 : bytes_.capacity(); }
  // Returns the total bytes that Consume() has copied on this thread. Tests use this number to
  // check that the copying takes linear time (invariant I1).
  static uint64_t moved_bytes() { return moved_bytes_; }

 private:
  static inline thread_local uint64_t moved_bytes_ = 0;
  std::string bytes_;
  size_t at_ = 0;
};

}  // namespace mainstay::net
