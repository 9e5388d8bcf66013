mainstay_test(snapshot_property_test
  SRCS round_trip_test.cc ../mvcc/model.cc
  DEPS mvcc snapshot lease membership sim_disk EXTENDED)
