find_package(CURL 7.88 REQUIRED)
find_package(OpenSSL REQUIRED)
mainstay_library(fetch
  SRCS http_client.cc
  DEPS common x509
  LIBS CURL::libcurl OpenSSL::Crypto)

# Stands in for libcurl in the command-line tools.
add_library(ms_lazy_curl STATIC lazy_curl.cc)
target_link_libraries(ms_lazy_curl PRIVATE mainstay_flags CURL::libcurl)
