mainstay_library(profile
  SRCS cpu.cc heap.cc pprof.cc symbols.cc
  DEPS common
  LIBS ms_proto absl::cleanup)
