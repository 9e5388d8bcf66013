# TestMember is a library because the golden scenarios in tests/golden/raft use it too.
add_library(raft_test_member STATIC member.cc)
target_link_libraries(raft_test_member PUBLIC ms_raft)
target_include_directories(raft_test_member PUBLIC ${CMAKE_SOURCE_DIR})

mainstay_test(raft_property_test OPTIMIZE SRCS quorum_test.cc progress_test.cc cluster_test.cc cluster.cc
  DEPS raft LIBS raft_test_member EXTENDED)
