mainstay_test(backend_test SRCS btree_memtable_test.cc compressed_file_test.cc rocks_backend_test.cc value_log_test.cc
  DEPS backend env sim_disk sim_rocks
  SLOW_CASES ValueLogTest.SurvivesPowerCuts*)
