find_package(ZLIB REQUIRED)
mainstay_test(net_test
  SRCS io/block_cache_test.cc io/permit_pool_test.cc grpc/grpc_test.cc http/http1_parser_test.cc server/http2_abuse_test.cc
       server/http2_helpers_test.cc io/loop_test.cc server/session_test.cc
  DEPS net
  LIBS ZLIB::ZLIB)
