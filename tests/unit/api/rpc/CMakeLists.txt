mainstay_test(rpc_test
  SRCS protobuf_test.cc recent_traffic_test.cc request_log_test.cc service_builder_test.cc
  DEPS rpc kube)
mainstay_test(stall_guard_test SRCS stall_guard_test.cc DEPS etcd rpc kube server proto sim_disk)
