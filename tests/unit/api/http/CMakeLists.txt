mainstay_test(http_test
  SRCS json_test.cc websocket_test.cc
  DEPS http etcd
  LIBS ms_proto TIMEOUT 300)
