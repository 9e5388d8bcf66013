mainstay_library(watch
  SRCS event_log.cc hub.cc response.cc shard.cc shard_access.cc shard_catch_up.cc shard_deliver.cc shard_parts.cc shard_progress.cc store_history.cc
  DEPS common env mvcc
  LIBS absl::flat_hash_map absl::node_hash_map absl::btree fmt::fmt)
