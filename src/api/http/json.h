// Converts between the gateway's JSON and encoded protobuf messages, by the rules of grpc-gateway
// v2.
//
// Threads     All functions are thread-safe.
// Sources     etcd: registerGateway in server/embed/serve.go.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "api/rpc/status.h"
#include "base/common/buffer.h"
#include "base/common/status.h"

namespace mainstay::http {

inline constexpr int kMessageDepthMax = 400;

// Converts `json` to the encoded protobuf message `type`, such as "etcdserverpb.PutRequest".
// Invalid input returns InvalidArgument with the message of Go's protojson.
//
// Fields can use their proto names or lowerCamelCase. Unknown fields and unknown enum names are
// ignored, and empty input gives an empty message. Messages nested deeper than kMessageDepthMax are
// left empty. Only transactions can nest, and the default --max-txn-ops rejects them long before
// that depth. Returns ResourceExhausted as soon as the message would have more than `fields_max` fields
// and list elements.
StatusOr<std::string> JsonToBytes(std::string_view type,
                                  std::string_view json,
                                  size_t fields_max = SIZE_MAX);
// Converts an encoded message of type `type` to JSON. The output uses proto field names, omits
// default values, and writes 64-bit integers as strings and bytes as base64.
StatusOr<std::string> BytesToJson(std::string_view type, std::string_view bytes);

// Returns the JSON body of an error response, such as {"code":3,"message":"..."}.
std::string StatusJson(api::Code code, std::string_view message);
// Returns the HTTP status that grpc-gateway uses for the gRPC status `code`.
int HttpStatus(api::Code code);

}  // namespace mainstay::http
