find_package(OpenSSL REQUIRED)
mainstay_library(x509
  SRCS files.cc issue.cc names.cc verify.cc
  DEPS common
  LIBS absl::strings OpenSSL::Crypto)
