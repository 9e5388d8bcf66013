mainstay_library(space
  SRCS prefix_quota.cc prefix_usage.cc quota_table.cc space_state.cc
  DEPS common env mvcc control request state)
