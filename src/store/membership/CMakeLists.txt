find_package(OpenSSL REQUIRED)

mainstay_library(membership
  SRCS cluster.cc member.cc url.cc
  DEPS common backend
  LIBS OpenSSL::Crypto fmt::fmt)
