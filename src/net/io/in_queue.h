// InQueue: contiguous input that a decoder has not consumed yet.
//
// Invariants  I1 it moves no more bytes than were consumed, so a decoder on it takes linear time.
//             I2 an empty queue holds no memory.
// Threads     The owner's.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace mainstay::net {

class InQueue {
 public:
  void Append(std::string_view bytes) { bytes_.append(bytes); }
  // Makes room for `total` unconsumed bytes.
  void Reserve(size_t total) { bytes_.reserve(at_ + total); }
  // Invalidates view(). REQUIRES: n <= size().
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
  // The bytes that all queues of this thread have moved. Tests check I1 with it.
  static uint64_t moved_bytes() { return moved_bytes_; }

 private:
  static inline thread_local uint64_t moved_bytes_ = 0;
  std::string bytes_;
  size_t at_ = 0;
};

}  // namespace mainstay::net
