mainstay_library(kube
  SRCS layout.cc objects.cc specs.cc
  DEPS common)
