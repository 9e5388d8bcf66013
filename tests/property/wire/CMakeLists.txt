mainstay_test(wire_property_test OPTIMIZE SRCS wire_test.cc DEPS wire mvcc raft request EXTENDED)
target_compile_definitions(wire_property_test PRIVATE WIRE_TEST_DIR="${CMAKE_CURRENT_SOURCE_DIR}")
