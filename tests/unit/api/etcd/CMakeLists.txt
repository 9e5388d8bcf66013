mainstay_test(api_etcd_test
  SRCS encode_test.cc stream_digest_test.cc
  DEPS etcd)
