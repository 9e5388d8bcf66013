mainstay_test(fetch_test SRCS http_client_test.cc DEPS fetch)
