// Formats API messages for `-w json`, in the way that Go's encoding/json formats etcd's structs.
// The output is one line and uses the field names of the .proto files. Zero and empty fields are
// omitted, 64-bit integers and enums are numbers, and bytes are base64 strings.
//
// Threads     All functions are thread-safe.
#pragma once

#include <google/protobuf/message.h>

#include <string>

#include "cmd/session/long_output.h"

namespace mainstay::cmd {

// Returns `message` as a JSON object.
std::string ToJson(const google::protobuf::Message& message);
// Appends ToJson(message) to `out`, and returns `out`.
LongOutput& WriteJson(const google::protobuf::Message& message, LongOutput& out);
// Like ToJson(), but member and cluster IDs are hexadecimal strings. The `member` commands use this
// form with --hex.
std::string ToJsonWithHexIds(const google::protobuf::Message& message);

}  // namespace mainstay::cmd
