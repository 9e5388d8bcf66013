mainstay_test(client_test SRCS client_test.cc http_proxy_test.cc DEPS client)
