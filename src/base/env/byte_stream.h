// ByteStream: a stream of known length that is read once, in order.
#pragma once

#include <cstdint>
#include <string>

#include "base/common/status.h"

namespace mainstay {

class ByteStream {
 public:
  virtual ~ByteStream() = default;
  // Of the whole stream.
  virtual uint64_t size() const = 0;
  // The next `length` bytes, or all that are left. After an error the stream is at its end.
  virtual Status Read(size_t length, std::string* out) = 0;
};

}  // namespace mainstay
