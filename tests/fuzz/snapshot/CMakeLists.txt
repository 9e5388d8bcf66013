find_package(OpenSSL REQUIRED)
mainstay_fuzzer(bolt_fuzz
  SRCS bolt_fuzz.cc ${CMAKE_SOURCE_DIR}/tests/sim/disk.cc
       ${CMAKE_SOURCE_DIR}/src/store/snapshot/bolt_reader.cc ${CMAKE_SOURCE_DIR}/src/store/snapshot/digest.cc
       ${CMAKE_SOURCE_DIR}/src/store/snapshot/snapshot_status.cc
       ${CMAKE_SOURCE_DIR}/src/store/mvcc/request.cc
  DEPS common env
  LIBS OpenSSL::Crypto)

mainstay_fuzzer(entry_stream_fuzz
  SRCS entry_stream_fuzz.cc ${CMAKE_SOURCE_DIR}/src/store/snapshot/entry_stream.cc
  DEPS common)
