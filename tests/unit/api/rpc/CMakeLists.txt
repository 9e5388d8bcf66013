mainstay_test(rpc_test
  SRCS protobuf_test.cc request_log_test.cc service_builder_test.cc
  DEPS rpc)
