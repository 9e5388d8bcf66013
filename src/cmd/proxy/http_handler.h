// ProxyHttpHandler serves the gRPC proxy's HTTP endpoints. /health and /proxy/health check that a
// member can read a key. /metrics returns a member's metrics, and /proxy/metrics returns the
// proxy's own.
//
// Threads     All methods run on the proxy's event loop.
// Limits      At most 16 /metrics requests are forwarded at once, each with a timeout of ten
//             seconds.
#pragma once

#include <memory>

#include "cmd/proxy/served_call.h"
#include "net/client/client.h"
#include "net/http/http.h"

namespace mainstay::proxy {

class ProxyHttpHandler : public net::Handler {
 public:
  // If `secure` is true, endpoints without a scheme are reached over https.
  ProxyHttpHandler(const ProxyContext& context, net::TlsDialer& tls, bool secure)
      : context_(context), secure_(secure), client_(context.loop, {.tls = &tls}) {}
  std::unique_ptr<net::StreamSink> OnRequest(net::Stream& stream) override;

 private:
  class HttpRequest;
  const ProxyContext& context_;
  const bool secure_;
  net::Client client_;
  int scrapes_ = 0;
};

}  // namespace mainstay::proxy
