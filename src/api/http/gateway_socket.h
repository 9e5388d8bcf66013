// The JSON gateway over a WebSocket: each message of the client is JSON of the request, each line
// of the answer a text message, as etcd's grpc-websocket-proxy has it.
//
// Role     Any route of the gateway, whatever its kind; meant for streams (/v3/watch).
// Threads  The stream's loop.
// Limits   One message of the client: twice the gRPC receive limit, as a JSON document. A client
//          that leaves more than net::kUnsentPauseBytes unread is not read either.
// Sources  etcd: server/embed/serve.go, createMux. A token comes in the cookie "token" or in
//          "sec-websocket-protocol: Bearer, TOKEN".
#pragma once

#include <memory>
#include <string_view>

#include "api/rpc/loop.h"
#include "api/rpc/services.h"
#include "net/http/http.h"

namespace mainstay::http {

// Returns the sink for a request under /v3/ that WantsWebSocket().
std::unique_ptr<net::StreamSink> StartGatewaySocket(rpc::Services& services,
                                                    rpc::Loop& loop,
                                                    net::Stream& stream,
                                                    std::string_view path);

// What the gateway sees of that request: a POST with little of what the client wrote; the token as
// its "authorization".
net::RequestHead SocketRequest(const net::RequestHead& outer, std::string_view path);

}  // namespace mainstay::http
