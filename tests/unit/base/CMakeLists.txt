mainstay_test(base_test
  SRCS compress/compress_test.cc fetch/http_client_test.cc
       env/activity_test.cc env/env_test.cc env/name_service_test.cc
  DEPS compress env fetch)
