// Converts header fields between nghttp2's representation and that of net/http/http.h.
//
// Ownership   An nghttp2_nv only points to its name and value, which must outlive it.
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

// The header and trailer fields of a successful gRPC response.
inline constexpr FieldList::value_type kStatusOkField = {":status", "200"};
inline constexpr FieldList::value_type kGrpcTypeField = {"content-type", "application/grpc"};
inline constexpr FieldList::value_type kGrpcOkFields[] = {{"grpc-status", "0"},
                                                          {"grpc-message", ""}};

// Converts a field with static storage, such as kGrpcTypeField, to nghttp2's format, and tells
// nghttp2 not to copy its name and value.
inline nghttp2_nv ConstantField(const FieldList::value_type& constant) {
  nghttp2_nv field = Field(constant.first, constant.second);
  field.flags = NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE;
  return field;
}

// Copies a request header field into `head`. Unused pseudo-headers, such as :scheme, are dropped.
inline void AddField(std::string_view name, std::string_view value, RequestHead* head) {
  if (name == ":method") {
    head->method = value;
  } else if (name == ":path") {
    const size_t question_mark = value.find('?');
    head->path = value.substr(0, question_mark);
    if (question_mark != std::string_view::npos) {
      head->query = value.substr(question_mark + 1);
    }
  } else if (name == ":authority") {
    head->authority = value;
  } else if (!name.starts_with(":")) {
    head->headers.Add(name, value);
  }
}

}  // namespace mainstay::net
