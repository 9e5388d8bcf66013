pkg_check_modules(LIBNGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2)
find_package(OpenSSL REQUIRED)
find_package(ZLIB REQUIRED)
mainstay_library(net
  SRCS address.cc address_check.cc backoff.cc client.cc connection.cc detached.cc grpc.cc http.cc http1_session.cc http2_session.cc http_text.cc loop.cc
       resolver.cc response_parser.cc server.cc socket_io.cc tls.cc tls_common.cc tls_dialler.cc url.cc
  DEPS common env x509
  LIBS absl::flat_hash_map PkgConfig::LIBNGHTTP2 OpenSSL::SSL ZLIB::ZLIB)
