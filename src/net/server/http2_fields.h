// Header fields between nghttp2's form and ours.
//
// Ownership  An nghttp2_nv borrows the bytes of its name and value.
#pragma once

#include <nghttp2/nghttp2.h>

#include <cstdint>
#include <string_view>

#include "net/http/http.h"

namespace mainstay::net {

inline nghttp2_nv Field(std::string_view name, std::string_view value) {
  return {reinterpret_cast<uint8_t*>(const_cast<char*>(name.data())),
          reinterpret_cast<uint8_t*>(const_cast<char*>(value.data())), name.size(), value.size(),
          NGHTTP2_NV_FLAG_NONE};
}

// Nearly every answer has just these fields.
inline constexpr FieldList::value_type kStatusOkField = {":status", "200"};
inline constexpr FieldList::value_type kGrpcTypeField = {"content-type", "application/grpc"};
inline constexpr FieldList::value_type kGrpcOkField = {"grpc-status", "0"};

// One of the fields above, which nghttp2 need not copy.
inline nghttp2_nv ConstantField(const FieldList::value_type& constant) {
  nghttp2_nv field = Field(constant.first, constant.second);
  field.flags = NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE;
  return field;
}

// Copies one field of a request. Pseudo-fields that nothing uses are dropped.
inline void AddField(std::string_view name, std::string_view value, RequestHead* head) {
  if (name == ":method") {
    head->method = value;
  } else if (name == ":path") {
    const size_t mark = value.find('?');
    head->path = value.substr(0, mark);
    if (mark != std::string_view::npos) {
      head->query = value.substr(mark + 1);
    }
  } else if (name == ":authority") {
    head->authority = value;
  } else if (!name.starts_with(":")) {
    head->headers.Add(name, value);
  }
}

}  // namespace mainstay::net
