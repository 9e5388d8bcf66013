mainstay_test(server_integration_test SRCS server_integration_test.cc DEPS admin etcd http kube server proto LABELS integration)
