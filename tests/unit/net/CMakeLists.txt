find_package(ZLIB REQUIRED)
mainstay_test(net_grpc_test SRCS grpc_test.cc DEPS net LIBS ZLIB::ZLIB)
mainstay_test(net_session_test SRCS session_test.cc http2_abuse_test.cc http2_parts_test.cc http1_parser_test.cc DEPS net)
mainstay_test(net_loop_test SRCS loop_test.cc DEPS net)
