mainstay_library(server
  SRCS auto_compactor.cc components.cc disk_monitor.cc downgrade.cc emergency_compactor.cc housekeeper.cc
       health_monitor.cc leader_calls.cc lease_handover.cc lease_router.cc member_metrics.cc
       membership_changes.cc peer_calls.cc peer_host.cc peer_messages.cc server.cc space_monitor.cc
       quota_repeater.cc read_relay.cc store_jobs.cc flush_scheduler.cc version_monitor.cc
  DEPS common wire env raft backend mvcc lease membership transport watch control request state context space admission datadir replication apply repair
  LIBS ms_proto_admin absl::any_invocable absl::flat_hash_map absl::inlined_vector)
