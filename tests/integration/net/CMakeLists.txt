mainstay_test(net_integration_test
  SRCS client_test.cc connection_end_test.cc grpc_call_test.cc net_integration_test.cc tls_integration_test.cc
  DEPS net EXTENDED)
