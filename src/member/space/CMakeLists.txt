mainstay_library(space
  SRCS hot_keys.cc pacer.cc prefix_quota.cc prefix_usage.cc space_gate.cc space_state.cc
       usage_report.cc usage_samples.cc
  DEPS common env kube mvcc lease request state
  LIBS ms_proto_admin absl::flat_hash_map)
