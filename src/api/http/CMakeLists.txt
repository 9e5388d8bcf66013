find_package(OpenSSL REQUIRED)
mainstay_library(http
  SRCS exchange.cc front.cc gateway.cc gateway_socket.cc health.cc json.cc json_decode.cc json_encode.cc json_scan.cc profiles.cc query.cc websocket.cc
  DEPS common env net profile context rpc admin server
  LIBS ms_proto absl::any_invocable absl::strings OpenSSL::Crypto)
