mainstay_test(api_observe_test
  SRCS recorders_test.cc
  DEPS observe etcd proto_admin)
