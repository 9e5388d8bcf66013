mainstay_test(backup_immutable_test SRCS backup_immutable_test.cc ../../../sim/backup_bucket.cc DEPS backup)
mainstay_test(main_test SRCS backup_test.cc backup_errors_test.cc config_test.cc diagnostics_test.cc first_boot_test.cc join_test.cc log_output_test.cc DEPS main proto)
