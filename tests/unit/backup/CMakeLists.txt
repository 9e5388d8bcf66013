mainstay_test(backup_test
  SRCS format/backup_lease_test.cc format/frame_codec_test.cc format/pruning_test.cc format/redact_test.cc
       format/retention_test.cc
       restore/catalog_test.cc restore/doubts_test.cc restore/eras_test.cc
       restore/proof_test.cc restore/rebuild_test.cc
       scheduler/indexer_test.cc scheduler/replaced_lineages_test.cc
       scheduler/admin_test.cc scheduler/placement_test.cc
       golden_documents_test.cc immutable_target_test.cc settings_test.cc target_errors_test.cc
  DEPS backup kube proto snapshot sim_bucket sim_disk)
