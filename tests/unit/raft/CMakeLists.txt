mainstay_test(raft_test
  SRCS codec_test.cc conf_change_test.cc core_output_test.cc core_test.cc election_test.cc log_test.cc membership_test.cc
       paper_test.cc places_test.cc progress_test.cc quorum_test.cc reads_test.cc replication_test.cc slow_network_test.cc
  DEPS raft)
