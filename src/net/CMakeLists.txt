pkg_check_modules(LIBNGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2)
find_package(OpenSSL REQUIRED)
find_package(Boost 1.81 REQUIRED CONFIG)
find_package(ZLIB REQUIRED)
mainstay_library(net
  SRCS address_check.cc backoff.cc block_cache.cc client.cc connection.cc connection_limit.cc detached.cc grpc.cc http.cc
       http1_parser.cc http1_session.cc http2_session.cc http_text.cc loop.cc memory_budget.cc
       resolver.cc server.cc socket_io.cc tls.cc tls_common.cc tls_dialler.cc tls_monitor.cc url.cc
  DEPS common env x509
  LIBS Boost::headers absl::flat_hash_map absl::strings PkgConfig::LIBNGHTTP2 OpenSSL::SSL ZLIB::ZLIB)
# Beast's headers and macros stay out of the other files.
set_source_files_properties(http1_parser.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
