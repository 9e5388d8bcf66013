mainstay_library(space
  SRCS prefix_quota.cc prefix_usage.cc quota_checker.cc reserve.cc space_gate.cc space_state.cc
       quota_table.cc write_examiner.cc
  DEPS common env mvcc auth request state
  LIBS absl::flat_hash_map absl::hash absl::inlined_vector)
