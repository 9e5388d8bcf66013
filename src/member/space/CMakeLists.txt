mainstay_library(space
  SRCS kubernetes_values.cc pacer.cc prefix_quota.cc prefix_usage.cc space_gate.cc space_state.cc
  DEPS common env mvcc request state
  LIBS absl::flat_hash_map)
