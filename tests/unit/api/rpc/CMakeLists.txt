mainstay_test(rpc_test
  SRCS request_log_test.cc response_header_test.cc service_builder_test.cc
  DEPS rpc)
