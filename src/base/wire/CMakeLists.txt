mainstay_library(wire
  SRCS describe.cc parse.cc schema.cc
  DEPS common
  LIBS ms_proto absl::inlined_vector)
