find_package(OpenSSL REQUIRED)
pkg_check_modules(EXPAT REQUIRED IMPORTED_TARGET expat)
mainstay_library(backup
  SRCS aws_config.cc aws_credentials.cc s3_errors.cc
       archive.cc catalog.cc crypto.cc directory_target.cc backup_lease.cc full_backup.cc wal_archiver.cc
       member_source.cc frame_codec.cc placement.cc rebuild.cc redact.cc replay.cc retention.cc s3_protocol.cc s3_target.cc
       environment.cc scheduler.cc server_source.cc settings.cc target.cc
       activity.cc admin_responder.cc backup_metrics.cc inventory.cc lease_store.cc target_check.cc
  DEPS common compress env fetch net raft backend mvcc snapshot request state datadir replication apply server
  LIBS ms_proto_admin absl::strings absl::time OpenSSL::Crypto PkgConfig::EXPAT)
