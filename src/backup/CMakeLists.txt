find_package(OpenSSL REQUIRED)
pkg_check_modules(EXPAT REQUIRED IMPORTED_TARGET expat)
pkg_check_modules(LIBZSTD REQUIRED IMPORTED_TARGET libzstd)
mainstay_library(backup
  SRCS archive.cc blocking_http.cc catalog.cc crypto.cc directory_target.cc duty.cc full_backup.cc log_shipper.cc
       member_source.cc packer.cc placement.cc rebuild.cc redact.cc replay.cc retention.cc s3_protocol.cc s3_target.cc
       scheduler.cc settings.cc target.cc
  DEPS common env net raft backend mvcc snapshot request storage replication apply
  LIBS absl::strings absl::time OpenSSL::Crypto PkgConfig::EXPAT PkgConfig::LIBZSTD)
