// Converts between JSON and protobuf message objects. It follows the rules of Go's protojson, which
// etcd uses and which is stricter than the JSON parser of the C++ protobuf library.
//
// Threads     All functions are thread-safe.
#pragma once

#include <string>
#include <string_view>

#include "google/protobuf/message.h"

#include "base/common/status.h"

namespace mainstay::http {

// Decodes `json` into `message`, or returns an error as JsonToBytes() does. REQUIRES: `json` is one document that
// DocumentSplitter has returned.
Status DecodeJson(std::string_view json, size_t fields_max, google::protobuf::Message* message);
// Returns `message` as JSON. Fails if a string field is not valid UTF-8.
StatusOr<std::string> EncodeJson(const google::protobuf::Message& message);

}  // namespace mainstay::http
