mainstay_test(shadow_parts_test SRCS directory_test.cc rules_test.cc snapshot_source_test.cc state_test.cc DEPS shadow proto)
