// Reads single fields of encoded etcd responses.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/common/coding.h"
#include "base/common/field_numbers.h"
#include "base/common/response_header.h"

namespace mainstay::bench {

// Returns a reader at the first field `number` of `message`. If there is no such field, the
// reader's values are zero and empty.
inline WireReader Find(std::string_view message, uint32_t number) {
  for (WireReader reader(message); reader.Next();) {
    if (reader.field() == number) {
      return reader;
    }
  }
  return WireReader("");
}

inline int64_t HeaderRevision(std::string_view response) {
  return Find(Find(response, field::response::kHeader).bytes(), ResponseHeader::kRevision).i64();
}

inline int64_t ModRevision(std::string_view key_value) {
  return Find(key_value, field::key_value::kModRevision).i64();
}

}  // namespace mainstay::bench
