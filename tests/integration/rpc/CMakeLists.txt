mainstay_test(rpc_integration_test
  SRCS auth_test.cc kv_test.cc lock_test.cc other_test.cc watch_lease_test.cc http_test.cc
  DEPS kube admin backend etcd http net proto_grpc_extra rpc server)
# Under a sanitizer, the 500 waiters of the lock test need the processor to meet their deadline.
if(MAINSTAY_SANITIZER)
  set_tests_properties(rpc_integration_test PROPERTIES RUN_SERIAL ON)
endif()
