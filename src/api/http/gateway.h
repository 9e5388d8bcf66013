// The JSON gateway: every method of rpc::Services as POST routes. Calls go to the same handlers as
// gRPC's, through the same gate; no connection to ourselves is made.
//
// Threads  The stream's loop.
// Limits   One JSON document: twice the gRPC receive limit. One answer: kGatewayResponseBytesMax.
// Sources  etcd: server/embed/serve.go, registerGateway.
#pragma once

#include <memory>

#include "api/http/exchange.h"
#include "api/rpc/loop.h"
#include "api/rpc/services.h"

namespace mainstay::http {

inline constexpr std::string_view kJson = "application/json";

// An answer beyond it is refused with kOverloaded: JSON is made in memory.
inline constexpr size_t kGatewayResponseBytesMax = 256 << 20;

// Returns the sink for a request under /v3/. An unknown route is answered with 404.
std::unique_ptr<net::StreamSink> StartGateway(rpc::Services& services,
                                              rpc::Loop& loop,
                                              ExchangePtr exchange,
                                              std::string_view path);

}  // namespace mainstay::http
