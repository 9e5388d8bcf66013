mainstay_fuzzer(compressed_file_fuzz
  SRCS compressed_file_fuzz.cc ${CMAKE_SOURCE_DIR}/tests/sim/disk.cc
       ${CMAKE_SOURCE_DIR}/src/store/backend/compressed_file.cc
       ${CMAKE_SOURCE_DIR}/src/store/backend/similarity_index.cc
  DEPS compress env)
