pkg_check_modules(EXPAT REQUIRED IMPORTED_TARGET expat)
mainstay_library(objstore
  SRCS aws_config.cc aws_credentials.cc directory_target.cc s3_errors.cc s3_protocol.cc s3_target.cc
       target.cc
  DEPS common env fetch net
  LIBS absl::strings absl::time PkgConfig::EXPAT)
