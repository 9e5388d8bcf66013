mainstay_test(objstore_test
  SRCS aws_config_test.cc aws_credentials_test.cc directory_target_test.cc s3_errors_test.cc s3_protocol_test.cc
       target_contract_test.cc
  DEPS objstore sim_bucket sim_disk)
