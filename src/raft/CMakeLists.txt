mainstay_library(raft
  SRCS codec.cc conf_change.cc core.cc election.cc log.cc membership.cc places.cc progress.cc quorum.cc read_index.cc
       reads.cc replication.cc types.cc
  DEPS common
  LIBS absl::inlined_vector absl::function_ref)
