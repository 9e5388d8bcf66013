mainstay_test(store_test
  SRCS auth/intervals_test.cc auth/jwt_test.cc auth/password_test.cc auth/store_test.cc auth/tokens_test.cc
       lease/lessor_test.cc lease/primary_test.cc
       membership/cluster_test.cc membership/member_test.cc membership/url_test.cc
  DEPS auth lease membership backend env proto)
