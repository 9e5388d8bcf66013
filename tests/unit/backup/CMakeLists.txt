mainstay_test(backup_test SRCS backup_test.cc backup_errors_test.cc DEPS backup proto)
mainstay_test(backup_immutable_test SRCS backup_immutable_test.cc ../../sim/backup_bucket.cc DEPS backup)
# Tests of the member's side of `mainstayctl backup`.
mainstay_test(backup_admin_test SRCS admin_test.cc DEPS backup)
