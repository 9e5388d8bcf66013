# A gRPC test service on Mainstay's network stack. wire.sh runs the official conformance tools against it.
add_executable(grpc_test_server grpc_test_server.cc)
target_link_libraries(grpc_test_server PRIVATE ms_net)
# The "wire" test is skipped unless these two variables name the tools.
set(MAINSTAY_INTEROP_CLIENT "" CACHE FILEPATH "grpc-go's interop client")
set(MAINSTAY_H2SPEC "" CACHE FILEPATH "h2spec")
add_test(NAME wire COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/wire.sh $<TARGET_FILE:grpc_test_server>
  "${MAINSTAY_INTEROP_CLIENT}" "${MAINSTAY_H2SPEC}" $<TARGET_FILE:mainstay>)
set_tests_properties(wire PROPERTIES SKIP_RETURN_CODE 77 TIMEOUT 900 LABELS conformance)
