mainstay_library(lease
  SRCS deadlines.cc lessor.cc primary.cc
  DEPS common wire backend
  LIBS absl::flat_hash_map absl::btree absl::any_invocable fmt::fmt)
