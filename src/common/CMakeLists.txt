mainstay_library(common
  SRCS buffer.cc coding.cc crc32c.cc go_text.cc log.cc metrics.cc parallel.cc status.cc utf8.cc
  LIBS absl::status absl::statusor absl::strings absl::inlined_vector absl::core_headers fmt::fmt)
