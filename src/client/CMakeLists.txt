# The C++ client library. Its public headers are in include/mainstay. The library is built on gRPC
# C++, which the server does not link.
find_package(gRPC CONFIG REQUIRED)
find_package(OpenSSL REQUIRED)
mainstay_library(client
  SRCS client.cc lease_keeper.cc tls_files.cc transport.cc unary_call.cc watch.cc
  DEPS common x509 proto_grpc
  LIBS absl::status absl::statusor absl::strings absl::synchronization OpenSSL::SSL)

# Only Mainstay's own programs link this object, because it replaces functions of OpenSSL.
add_library(ms_tls_offer OBJECT grpc_pem.cc tls_offer.cc)
target_link_libraries(ms_tls_offer PRIVATE mainstay_flags absl::statusor gRPC::grpc OpenSSL::SSL ${CMAKE_DL_LIBS})
