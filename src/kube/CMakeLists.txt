mainstay_library(kube
  SRCS objects.cc
  DEPS common)
