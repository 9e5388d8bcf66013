mainstay_test(compress_test SRCS compress_test.cc DEPS compress)
