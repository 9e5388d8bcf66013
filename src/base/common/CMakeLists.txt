find_package(Boost 1.81 REQUIRED CONFIG COMPONENTS json)
find_package(OpenSSL REQUIRED)
find_path(UTFCPP_INCLUDE_DIR utf8.h PATH_SUFFIXES utf8cpp REQUIRED)
mainstay_library(common
  SRCS budgets.cc buffer.cc coding.cc crc32c.cc crypto.cc error_table.cc go_text.cc http_proxy.cc percent.cc json.cc json_writer.cc latency_histogram.cc lineage.cc log.cc metrics.cc parallel.cc pem.cc resources.cc secrets.cc sha256.cc status.cc
       text.cc time_text.cc url.cc utf8.cc
  LIBS absl::cord absl::status absl::statusor absl::strings absl::time absl::inlined_vector absl::core_headers fmt::fmt)
if(MAINSTAY_FAILPOINTS)
  target_sources(ms_common PRIVATE failpoint.cc)
endif()
target_link_libraries(ms_common PRIVATE Boost::json OpenSSL::Crypto)
target_include_directories(ms_common SYSTEM PRIVATE ${UTFCPP_INCLUDE_DIR})

# Stands in for libfmt in the command-line tools. It depends on details of Debian's versions, 9 and 10.
if(fmt_VERSION VERSION_LESS 11)
  add_library(ms_static_fmt STATIC EXCLUDE_FROM_ALL static_fmt.cc)
  target_link_libraries(ms_static_fmt PRIVATE mainstay_flags fmt::fmt)
endif()
