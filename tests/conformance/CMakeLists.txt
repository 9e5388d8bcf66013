# A gRPC test service on Mainstay's network stack. tools/dev interop builds it and runs wire.sh against it.
add_executable(grpc_test_server EXCLUDE_FROM_ALL grpc_test_server.cc)
target_link_libraries(grpc_test_server PRIVATE ms_net)

# Mainstay's side of the comparison of certificate chains with Go, which is a step of tools/dev interop.
add_executable(certificate_verdicts EXCLUDE_FROM_ALL certificate_verdicts.cc)
target_link_libraries(certificate_verdicts PRIVATE ms_x509)
