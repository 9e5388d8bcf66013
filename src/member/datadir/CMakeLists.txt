mainstay_library(datadir
  SRCS ballast.cc boot.cc data_dir.cc durable_log.cc etcd_v2.cc export_mark.cc first_entries.cc initial_cluster.cc live_copy.cc log_salvage.cc member_id.cc
       lineage_file.cc recent_syncs.cc request_mark.cc restore.cc
       non_key_state.cc split_marks.cc store_registry.cc stored_places.cc
  DEPS common env raft wal backend mvcc lease auth membership snapshot control request state
  LIBS absl::any_invocable absl::flat_hash_map absl::inlined_vector)
