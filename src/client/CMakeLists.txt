# The client library; its public headers are in include/mainstay. Only this, src/cli and the tests use gRPC C++.
find_package(OpenSSL REQUIRED)
mainstay_library(client
  SRCS client.cc http_proxy.cc lease_keeper.cc transport.cc watch.cc
  DEPS common x509 proto_grpc
  LIBS absl::status absl::statusor absl::strings OpenSSL::SSL ${CMAKE_DL_LIBS})
