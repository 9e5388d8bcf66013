find_package(OpenSSL REQUIRED)
mainstay_library(x509
  SRCS constraints.cc der.cc extensions.cc files.cc issue.cc names.cc parse.cc syntax.cc verify.cc
  DEPS common
  LIBS absl::strings OpenSSL::Crypto)
