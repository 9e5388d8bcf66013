mainstay_test(mvcc_test
  SRCS many_keys_test.cc record_cache_test.cc request_test.cc saved_index_test.cc store_test.cc tree_test.cc
  DEPS mvcc TIMEOUT 300)
