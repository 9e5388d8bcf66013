mainstay_test(mvcc_property_test OPTIMIZE SRCS store_property_test.cc model.cc DEPS mvcc TIMEOUT 300)
mainstay_test(mvcc_readers_test SRCS readers_test.cc DEPS mvcc TIMEOUT 300)
