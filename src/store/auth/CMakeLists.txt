find_package(OpenSSL REQUIRED)

# libxcrypt (`crypt`) provides the bcrypt password hash through crypt_r().
mainstay_library(auth
  SRCS intervals.cc jwt.cc password.cc records.cc store.cc tokens.cc view.cc
  DEPS common wire backend
  LIBS OpenSSL::Crypto crypt protobuf::libprotobuf fmt::fmt)
