mainstay_library(replication
  SRCS proposer.cc raft_driver.cc raft_driver_membership.cc raft_driver_reads.cc raft_driver_snapshots.cc
       raft_driver_transfer.cc snapshot_image.cc snapshot_receiver.cc snapshot_sender.cc wal_task.cc
  DEPS common wire env raft backend mvcc lease auth membership transport snapshot request storage
  LIBS absl::any_invocable absl::flat_hash_map absl::inlined_vector)
