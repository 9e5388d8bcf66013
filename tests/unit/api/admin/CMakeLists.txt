mainstay_test(api_admin_test
  SRCS usage_test.cc
  DEPS admin sim_disk)
