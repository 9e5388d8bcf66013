mainstay_test(mvcc_test
  SRCS key_history_test.cc many_keys_test.cc record_cache_test.cc request_test.cc index_checkpoint_test.cc store_test.cc tree_test.cc
  DEPS mvcc
  SLOW_CASES ManyKeysTest.*)
