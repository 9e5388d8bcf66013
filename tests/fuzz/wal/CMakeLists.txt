mainstay_fuzzer(wal_fuzz
  SRCS wal_fuzz.cc ${CMAKE_SOURCE_DIR}/tests/sim/disk.cc
       ${CMAKE_SOURCE_DIR}/src/store/wal/frame_reader.cc ${CMAKE_SOURCE_DIR}/src/store/wal/entry_offsets.cc ${CMAKE_SOURCE_DIR}/src/store/wal/record.cc
       ${CMAKE_SOURCE_DIR}/src/store/wal/recovery.cc ${CMAKE_SOURCE_DIR}/src/store/wal/sync_mark.cc ${CMAKE_SOURCE_DIR}/src/store/wal/writer.cc
       ${CMAKE_SOURCE_DIR}/src/store/wal/entry_codec.cc
  DEPS compress env raft)
# The fuzz target builds the frames itself, so tracing comparison operands would only slow it down.
target_compile_options(wal_fuzz PRIVATE -fno-sanitize-coverage=trace-cmp)
