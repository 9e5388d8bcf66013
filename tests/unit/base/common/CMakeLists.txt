mainstay_test(common_test SRCS common_test.cc DEPS common)
