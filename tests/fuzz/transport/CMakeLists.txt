mainstay_fuzzer(transport_stream_fuzz
  SRCS stream_fuzz.cc ${CMAKE_SOURCE_DIR}/src/member/transport/stream_codec.cc ${CMAKE_SOURCE_DIR}/src/raft/codec.cc
    ${CMAKE_SOURCE_DIR}/src/raft/types.cc ${CMAKE_SOURCE_DIR}/src/net/http/http1_parser.cc
    ${CMAKE_SOURCE_DIR}/src/net/http/http.cc
    ${CMAKE_SOURCE_DIR}/src/net/io/block_cache.cc ${CMAKE_SOURCE_DIR}/src/member/transport/compression.cc
  DEPS common compress
  LIBS absl::strings fmt::fmt)
