mainstay_library(wire
  SRCS parse.cc schema.cc
  DEPS common
  LIBS ms_proto absl::inlined_vector)
