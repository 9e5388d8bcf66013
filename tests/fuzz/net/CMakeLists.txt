pkg_check_modules(LIBNGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2)
find_package(OpenSSL REQUIRED)
find_package(ZLIB REQUIRED)
foreach(name http1 http2)
  mainstay_fuzzer(net_${name}_fuzz
    SRCS ${name}_fuzz.cc ${CMAKE_SOURCE_DIR}/src/net/io/block_cache.cc
      ${CMAKE_SOURCE_DIR}/src/net/grpc/grpc.cc ${CMAKE_SOURCE_DIR}/src/net/http/http.cc
      ${CMAKE_SOURCE_DIR}/src/net/server/http1_session.cc ${CMAKE_SOURCE_DIR}/src/net/server/http2_session.cc
      ${CMAKE_SOURCE_DIR}/src/net/http/http_text.cc ${CMAKE_SOURCE_DIR}/src/net/io/loop.cc
      ${CMAKE_SOURCE_DIR}/src/net/http/http1_parser.cc ${CMAKE_SOURCE_DIR}/src/net/io/memory_budget.cc
    DEPS common env
    LIBS absl::strings absl::flat_hash_map PkgConfig::LIBNGHTTP2 OpenSSL::SSL ZLIB::ZLIB)
endforeach()
# The fuzz target builds the frames itself, so tracing comparison operands would only slow it down.
target_compile_options(net_http2_fuzz PRIVATE -fno-sanitize-coverage=trace-cmp)
