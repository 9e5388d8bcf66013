mainstay_test(env_test SRCS activity_test.cc env_test.cc name_service_test.cc DEPS env)
