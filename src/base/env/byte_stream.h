// ByteStream is a sequence of bytes whose length is known in advance, such as a snapshot. It can be
// read only once, from start to end.
#pragma once

#include <cstdint>
#include <string>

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

}  // namespace mainstay
