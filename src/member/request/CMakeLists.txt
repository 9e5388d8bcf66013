mainstay_library(request
  SRCS alarms.cc authorize.cc entry_codec.cc etcd_limits.cc quota.cc responder.cc wait_table.cc
  DEPS common wire env raft backend mvcc lease auth
  LIBS absl::any_invocable absl::flat_hash_map absl::inlined_vector)
