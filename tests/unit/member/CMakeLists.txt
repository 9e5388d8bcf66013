mainstay_test(control_test
  SRCS control/compaction_plan_test.cc control/disk_plan_test.cc control/health_test.cc control/placement_test.cc
  DEPS control)
mainstay_test(repair_test
  SRCS repair/corruption_test.cc repair/lineage_guard_test.cc repair/log_repair_test.cc repair/split_guard_test.cc
       repair/lineage_claim_test.cc repair/lineage_id_test.cc repair/lineage_records_test.cc
       repair/split_rules_test.cc repair/survey_test.cc
       repair/start_check_test.cc repair/store_faults_test.cc repair/store_replacement_test.cc
  DEPS repair sim_disk)
# Tests of individual components of a member.
mainstay_test(server_parts_test
  SRCS server/auto_compactor_test.cc datadir/data_dir_test.cc datadir/recent_syncs_test.cc request/entry_codec_test.cc server/member_components_test.cc replication/raft_driver_test.cc
       context/context_test.cc state/repair_state_test.cc datadir/conf_state_and_alarms_test.cc apply/state_hash_test.cc state/version_test.cc request/wait_table_test.cc
       repair/lineage_replay_test.cc replication/sampler_test.cc admission/write_window_test.cc space/space_test.cc
  DEPS kube server proto sim_disk)
# Tests of complete members, both alone and in clusters.
mainstay_test(server_member_test
  SRCS server/cluster_consistency_test.cc server/cluster_abandoned_test.cc server/cluster_leases_test.cc server/cluster_members_test.cc server/cluster_reads_test.cc server/cluster_test.cc server/cluster_wire_test.cc
       replication/install_test.cc server/member_copies_test.cc server/member_put_test.cc server/member_requests_test.cc repair/store_repair_test.cc
  DEPS kube server proto sim_disk EXTENDED)
# Tests of bootstrap, snapshot restore and the takeover of an etcd data directory.
mainstay_test(server_boot_test SRCS datadir/boot_test.cc datadir/boot_faults_test.cc datadir/initial_cluster_test.cc datadir/restore_test.cc takeover/takeover_test.cc DEPS kube server takeover proto sim_disk
  SLOW_CASES BootFaultTest.*)
file(ARCHIVE_EXTRACT INPUT ${CMAKE_SOURCE_DIR}/tests/integration/disk/etcd-3.5.tar.gz DESTINATION ${CMAKE_CURRENT_BINARY_DIR}/etcd-3.5)
target_compile_definitions(server_boot_test PRIVATE ETCD35_MEMBER_DIR="${CMAKE_CURRENT_BINARY_DIR}/etcd-3.5/m1/member")
