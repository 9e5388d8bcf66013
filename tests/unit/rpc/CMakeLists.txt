mainstay_test(rpc_encode_test SRCS encode_test.cc DEPS rpc LIBS ms_proto)
mainstay_test(rpc_errors_test SRCS errors_test.cc request_log_test.cc DEPS rpc)
