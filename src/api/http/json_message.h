// Between JSON and protobuf messages, field by field, by the rules of Go's protojson, which are
// stricter than protobuf C++'s own.
//
// Threads  Pure functions; any.
#pragma once

#include <string>
#include <string_view>

#include "google/protobuf/message.h"

#include "base/common/status.h"

namespace mainstay::http {

// `json` is one document as DocumentSplitter cuts it.
Status DecodeJson(std::string_view json, google::protobuf::Message* message);
// An error for a string that is no UTF-8.
StatusOr<std::string> EncodeJson(const google::protobuf::Message& message);

}  // namespace mainstay::http
