mainstay_script_test(backup_directory directory_test.py TIMEOUT 600)
mainstay_script_test(backup_s3 s3_test.py TIMEOUT 600)
mainstay_script_test(backup_restore restore_test.py TIMEOUT 600)
mainstay_script_test(backup_drill drill ARGS --rounds 5)
