find_package(ZLIB REQUIRED)
mainstay_library(kube
  SRCS encoding.cc layout.cc objects.cc specs.cc
  DEPS common
  LIBS ZLIB::ZLIB)
