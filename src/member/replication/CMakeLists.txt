mainstay_library(replication
  SRCS disk_guard.cc fitness.cc leader_log.cc leader_policy.cc
       leader_transfers.cc pending_proposals.cc pending_reads.cc proposer.cc raft_driver.cc
       proposal_stamps.cc snapshot_file.cc snapshot_receiver.cc snapshot_sender.cc snapshot_traffic.cc wal_task.cc
       slow_disk.cc write_scheduler.cc write_window.cc
  DEPS common wire env raft backend mvcc lease auth membership transport snapshot request state context space datadir
  LIBS absl::any_invocable absl::flat_hash_map absl::inlined_vector)
