mainstay_library(server
  SRCS auto_compactor.cc housekeeper.cc leader_calls.cc member.cc member_cluster.cc member_leases.cc
       member_maintenance.cc member_metrics.cc peer_calls.cc peer_host.cc peer_messages.cc version_monitor.cc
  DEPS common wire env raft backend mvcc lease membership transport watch request storage replication apply repair
  LIBS absl::any_invocable absl::flat_hash_map absl::inlined_vector)
