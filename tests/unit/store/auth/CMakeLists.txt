mainstay_test(auth_test SRCS intervals_test.cc jwt_test.cc password_test.cc store_test.cc tokens_test.cc
  DEPS auth backend env proto)
