find_package(ZLIB REQUIRED)
mainstay_test(net_test
  SRCS block_cache_test.cc grpc_test.cc http1_parser_test.cc http2_abuse_test.cc http2_helpers_test.cc loop_test.cc session_test.cc
  DEPS net
  LIBS ZLIB::ZLIB TIMEOUT 300)
