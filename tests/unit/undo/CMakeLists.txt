mainstay_test(undo_test
  SRCS ../history/backups_test.cc ../history/index_test.cc ../history/cluster_test.cc ../history/write_list_test.cc
       entries/entries_test.cc find/deletion_test.cc plan/planner_test.cc
       write/commit_test.cc write/controllers_test.cc write/saved_plan_test.cc
  DEPS undo sim_bucket sim_disk)
