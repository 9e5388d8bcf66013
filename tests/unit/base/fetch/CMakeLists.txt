mainstay_test(fetch_test SRCS grpc_call_test.cc http_client_test.cc DEPS fetch)
