find_package(OpenSSL REQUIRED)
mainstay_fuzzer(http_json_fuzz
  SRCS json_fuzz.cc ${CMAKE_SOURCE_DIR}/src/api/http/json.cc ${CMAKE_SOURCE_DIR}/src/api/http/json_decode.cc
    ${CMAKE_SOURCE_DIR}/src/api/http/json_encode.cc ${CMAKE_SOURCE_DIR}/src/api/http/json_scan.cc
    ${CMAKE_SOURCE_DIR}/src/api/http/query.cc
  DEPS common proto)
mainstay_fuzzer(http_websocket_fuzz
  SRCS websocket_fuzz.cc ${CMAKE_SOURCE_DIR}/src/api/http/websocket.cc ${CMAKE_SOURCE_DIR}/src/net/http/http.cc
    ${CMAKE_SOURCE_DIR}/src/net/io/block_cache.cc
  DEPS common
  LIBS absl::strings OpenSSL::Crypto ${WSLAY_LIBRARY})
