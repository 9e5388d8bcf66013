mainstay_test(client_test SRCS client_test.cc DEPS client)
