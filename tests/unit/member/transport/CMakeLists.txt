mainstay_test(transport_test
  SRCS network_test.cc stream_codec_test.cc tls_test.cc
  DEPS transport TIMEOUT 300)
