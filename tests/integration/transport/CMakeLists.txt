# This test needs a real etcd, so tools/dev interop builds and runs it.
mainstay_test(transport_etcd_test SRCS etcd_test.cc DEPS transport membership ON_DEMAND)
