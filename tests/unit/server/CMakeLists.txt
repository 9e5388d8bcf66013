# The parts of request, storage, replication, apply, repair and server, each alone.
mainstay_test(server_parts_test
  SRCS auto_compactor_test.cc corruption_test.cc data_dir_test.cc entry_codec_test.cc parts_test.cc raft_driver_test.cc
       repair_state_test.cc rows_test.cc state_hash_test.cc version_test.cc wait_table_test.cc
  DEPS server proto)
# Whole members, alone and in clusters.
mainstay_test(server_member_test
  SRCS cluster_cases_test.cc cluster_leases_test.cc cluster_members_test.cc cluster_test.cc cluster_wire_test.cc
       install_test.cc member_put_test.cc member_requests_test.cc migration_step_test.cc store_repair_test.cc
  DEPS server proto sim_disk TIMEOUT 300)
mainstay_test(server_boot_test SRCS boot_test.cc initial_cluster_test.cc restore_test.cc takeover_test.cc DEPS server migration proto sim_disk)
file(ARCHIVE_EXTRACT INPUT ${CMAKE_SOURCE_DIR}/tests/integration/disk/etcd-3.5.tar.gz DESTINATION ${CMAKE_CURRENT_BINARY_DIR}/etcd-3.5)
target_compile_definitions(server_boot_test PRIVATE ETCD35_MEMBER_DIR="${CMAKE_CURRENT_BINARY_DIR}/etcd-3.5/m1/member")
