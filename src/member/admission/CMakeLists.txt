mainstay_library(admission
  SRCS admission.cc quota_checker.cc reserve.cc space_gate.cc write_examiner.cc write_scheduler.cc write_window.cc
  DEPS common env mvcc auth control request state space
  LIBS absl::flat_hash_map absl::hash absl::inlined_vector)
