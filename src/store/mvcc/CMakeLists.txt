mainstay_library(mvcc
  SRCS compaction.cc hash.cc held_views.cc key_history.cc key_record.cc open.cc range.cc record_cache.cc request.cc entries.cc index_checkpoint.cc select.cc store.cc tree.cc txn.cc view.cc
       leased_keys.cc steps.cc txn_work.cc write_journal.cc
  DEPS common env backend
  LIBS absl::btree absl::flat_hash_map)
