// The JSON gateway offers the RPC methods as HTTP POST routes under /v3/. It converts between JSON
// and protobuf, and calls the same handlers as gRPC does, with the same admission checks. Unlike
// etcd's gateway, it opens no connection to its own server.
//
// Threads     A request is handled on its stream's event loop.
// Limits      A JSON request can be twice as large as the gRPC receive limit. The response to a Range
//             is streamed. Other unary responses are limited to Budgets::json_response_bytes.
// Sources     etcd: registerGateway in server/embed/serve.go.
#pragma once

#include <memory>

#include "api/http/exchange.h"
#include "api/rpc/loop.h"
#include "api/rpc/services.h"

namespace mainstay::http {

inline constexpr std::string_view kJson = "application/json";

// Starts the RPC that belongs to the URL `path`, and returns the object that receives the request
// body. An unknown path gets a 404 response.
std::unique_ptr<net::StreamSink> StartGateway(api::Services& services,
                                              api::Loop& loop,
                                              ExchangePtr exchange,
                                              std::string_view path);

}  // namespace mainstay::http
