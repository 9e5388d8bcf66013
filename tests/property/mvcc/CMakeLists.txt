mainstay_test(mvcc_property_test OPTIMIZE SRCS store_property_test.cc model.cc readers_test.cc DEPS mvcc EXTENDED)
