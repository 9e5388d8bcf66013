mainstay_test(lease_test SRCS lessor_test.cc primary_test.cc DEPS lease env)
