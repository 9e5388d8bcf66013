mainstay_test(transport_test
  SRCS compression_test.cc network_test.cc router_test.cc stream_codec_test.cc tls_test.cc
  DEPS transport
  SLOW_CASES NetworkTest.ASnapshotOf50Megabytes*)
