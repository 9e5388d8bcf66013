// ProxyPages: /health and /proxy/health read a key from a member, /metrics are a member's, and
// /proxy/metrics are the proxy's own.
//
// Threads  The loop's.
// Limits   16 scrapes of a member at a time, ten seconds each.
#pragma once

#include <memory>

#include "cmd/proxy/served_call.h"
#include "net/client/client.h"
#include "net/http/http.h"

namespace mainstay::proxy {

class ProxyPages : public net::Handler {
 public:
  // With `secure`, an endpoint without a scheme is reached by https.
  ProxyPages(const ProxyContext& context, net::TlsDialer& tls, bool secure)
      : context_(context), secure_(secure), client_(context.loop, {.tls = &tls}) {}
  std::unique_ptr<net::StreamSink> OnRequest(net::Stream& stream) override;

 private:
  class PageRequest;
  const ProxyContext& context_;
  const bool secure_;
  net::Client client_;
  int scrapes_ = 0;
};

}  // namespace mainstay::proxy
