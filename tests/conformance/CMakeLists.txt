# A gRPC test service on Mainstay's network stack. tools/dev interop builds it and runs wire.sh against it.
add_executable(grpc_test_server EXCLUDE_FROM_ALL grpc_test_server.cc)
target_link_libraries(grpc_test_server PRIVATE ms_net)
