mainstay_library(lease
  SRCS lessor.cc primary.cc
  DEPS common wire backend
  LIBS absl::btree absl::any_invocable fmt::fmt)
