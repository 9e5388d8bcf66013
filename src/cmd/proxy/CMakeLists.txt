mainstay_library(proxy
  SRCS commands.cc directory.cc grpc_proxy.cc http_handler.cc keep_alive.cc key_space.cc range_cache.cc relay.cc served_call.cc
       tcp_gateway.cc upstream.cc watch_feeds.cc
  DEPS common wire env x509 net client cli)

# The proxies are a separate binary, so that the server does not link gRPC C++. `mainstay gateway`
# and `mainstay grpc-proxy` execute this binary.
mainstay_tool(mainstay-proxy proxy)
