mainstay_fuzzer(wal_fuzz
  SRCS wal_fuzz.cc ${CMAKE_SOURCE_DIR}/tests/sim/disk.cc
       ${CMAKE_SOURCE_DIR}/src/wal/frame_reader.cc ${CMAKE_SOURCE_DIR}/src/wal/places.cc ${CMAKE_SOURCE_DIR}/src/wal/record.cc
       ${CMAKE_SOURCE_DIR}/src/wal/recovery.cc ${CMAKE_SOURCE_DIR}/src/wal/sync_mark.cc ${CMAKE_SOURCE_DIR}/src/wal/writer.cc
  DEPS env raft)
# The harness builds the frames itself, so recording the operands of comparisons would only cost time.
target_compile_options(wal_fuzz PRIVATE -fno-sanitize-coverage=trace-cmp)
