mainstay_test(rpc_test SRCS encode_test.cc recorders_test.cc request_log_test.cc stream_digest_test.cc DEPS rpc proto)
