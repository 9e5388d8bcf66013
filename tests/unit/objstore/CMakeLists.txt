mainstay_test(objstore_test SRCS aws_config_test.cc aws_credentials_test.cc s3_errors_test.cc DEPS objstore sim_disk)
