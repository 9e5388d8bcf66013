find_package(OpenSSL REQUIRED)
mainstay_test(snapshot_test SRCS bolt_test.cc snapshot_file_test.cc import_test.cc read_ahead_test.cc segment_stream_test.cc
  DEPS snapshot sim_disk LIBS OpenSSL::Crypto)
