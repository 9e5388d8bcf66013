// ByteStream is a sequence of bytes whose length is known in advance, such as a snapshot. It can be
// read only once, from start to end. PiecewiseStream helps to implement one.
#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "base/common/status.h"

namespace mainstay {

class ByteStream {
 public:
  virtual ~ByteStream() = default;
  // Returns the total size of the stream in bytes, including the bytes already read.
  virtual uint64_t size() const = 0;
  // Reads the next `length` bytes into `*out`, or fewer at the end of the stream. After an error,
  // further reads return no data.
  virtual Status Read(size_t length, std::string* out) = 0;
};

// A ByteStream whose subclass generates the bytes in pieces of any size.
class PiecewiseStream : public ByteStream {
 public:
  explicit PiecewiseStream(uint64_t size) : size_(size), left_(size) {}
  uint64_t size() const override { return size_; }
  // Returns the errors of AppendPiece(), and Internal if the pieces exceed size().
  Status Read(size_t length, std::string* out) override {
    out->clear();
    while (ready_.size() - taken_ < length && left_ > 0) {
      ready_.erase(0, std::exchange(taken_, 0));
      const size_t before = ready_.size();
      Status made = AppendPiece(&ready_);
      if (ready_.size() - before > left_) {
        made.Update(Internal("a stream is longer than the size that was computed for it"));
      }
      if (!made.ok()) {
        left_ = 0;
        ready_.clear();
        return made;
      }
      left_ -= ready_.size() - before;
    }
    out->assign(ready_, taken_, length);
    taken_ += out->size();
    return absl::OkStatus();
  }

 private:
  // Appends the next piece, which may be empty, to `*out`. It is called until size() bytes have
  // been appended or it fails. `out` is the same in every call.
  virtual Status AppendPiece(std::string* out) = 0;

  const uint64_t size_;
  uint64_t left_;      // The bytes that have yet to be generated.
  std::string ready_;  // The bytes from offset `taken_` on have not been read yet.
  size_t taken_ = 0;
};

}  // namespace mainstay
