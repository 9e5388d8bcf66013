// The gateway's JSON: requests into the bytes of protobuf messages and answers back, by
// grpc-gateway v2's rules.
//
// Threads  Pure functions; any.
// Sources  etcd: server/embed/serve.go, registerGateway.
#pragma once

#include <string>
#include <string_view>

#include "api/rpc/status.h"
#include "base/common/buffer.h"
#include "base/common/status.h"

namespace mainstay::http {

inline constexpr int kMessageDepthMax = 400;

// JSON of the message called `type` ("etcdserverpb.PutRequest") as its bytes; or why not, in the
// words of Go's protojson. Proto and lowerCamelCase names; unknown fields and enum names are
// ignored; empty text is the empty message. Messages nested beyond kMessageDepthMax are left empty:
// only txns nest, and no server takes so deep a one.
StatusOr<std::string> JsonToBytes(std::string_view type, std::string_view json);
// Proto names, defaults left out, 64-bit numbers as strings, bytes in base64.
StatusOr<std::string> BytesToJson(std::string_view type, std::string_view bytes);

// {"code":3,"message":"..."}.
std::string StatusJson(rpc::Code code, std::string_view message);
int HttpStatus(rpc::Code code);

}  // namespace mainstay::http
