mainstay_test(membership_test SRCS cluster_test.cc member_test.cc url_test.cc DEPS membership env)
