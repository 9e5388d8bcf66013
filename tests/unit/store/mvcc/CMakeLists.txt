mainstay_test(mvcc_test
  SRCS checkpoint_blocks_test.cc index_checkpoint_test.cc key_history_test.cc key_record_test.cc leased_keys_test.cc
       many_keys_test.cc open_test.cc range_cursor_test.cc range_result_test.cc record_cache_policy_test.cc
       record_cache_test.cc request_decoding_test.cc request_test.cc revision_entries_test.cc store_compaction_test.cc
       store_events_test.cc store_inline_reads_test.cc store_scans_test.cc store_sizes_test.cc store_steps_test.cc
       store_test.cc store_waiting_readers_test.cc store_writes_test.cc tree_nodes_test.cc tree_test.cc txn_test.cc
       write_journal_test.cc
  DEPS mvcc sim_disk
  SLOW_CASES ManyKeysTest.*)
