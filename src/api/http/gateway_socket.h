// Serves the JSON gateway over a WebSocket, as etcd does with grpc-websocket-proxy. Each message
// from the client is a JSON request, and each line of the response is sent as one text message.
//
// Role        Every gateway route accepts a WebSocket, although it is meant for streams such as
//             /v3/watch. The client passes its auth token in the cookie "token" or in the header
//             "sec-websocket-protocol: Bearer, TOKEN".
// Threads     A socket is handled on its stream's event loop.
// Limits      A client message can be twice as large as the gRPC receive limit. The input is paused
//             while the client leaves more than net::kUnsentPauseBytes unread.
// Sources     etcd: createMux in server/embed/serve.go.
#pragma once

#include <memory>
#include <string_view>

#include "api/rpc/loop.h"
#include "api/rpc/services.h"
#include "net/http/http.h"

namespace mainstay::http {

// Performs the WebSocket handshake for a request under /v3/. Returns the object that receives the
// client's frames.
// REQUIRES: WantsWebSocket() is true for the request.
std::unique_ptr<net::StreamSink> StartGatewaySocket(api::Services& services,
                                                    api::Loop& loop,
                                                    net::Stream& stream,
                                                    std::string_view path);

// Converts the handshake request `outer` into the POST request that the gateway handles. Of the
// client's headers, only Origin and Referer are kept. The auth token becomes the "authorization"
// header.
net::RequestHead SocketRequest(const net::RequestHead& outer, std::string_view path);

}  // namespace mainstay::http
