mainstay_test(env_test SRCS env_test.cc name_service_test.cc DEPS env)
