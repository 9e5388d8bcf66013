find_package(ZLIB REQUIRED)
pkg_check_modules(LIBZIP REQUIRED IMPORTED_TARGET libzip)
pkg_check_modules(LIBZSTD REQUIRED IMPORTED_TARGET libzstd)
mainstay_library(utl
  SRCS backup_restore_command.cc cert_commands.cc compressed_snapshot.cc diff_command.cc drill_command.cc
       drill_index.cc env_file.cc inspect_commands.cc local_snapshot.cc private_process.cc private_store.cc
       restore_command.cc restore_plan.cc restored_directories.cc restored_member.cc scratch_dir.cc
       snapshot_source.cc stopped_member.cc stored_changes.cc utility_commands.cc
  DEPS common env kube kube_fields x509 raft backend membership snapshot datadir takeover backup client cli diff session
  LIBS PkgConfig::LIBZIP PkgConfig::LIBZSTD ZLIB::ZLIB)

mainstay_tool(mainstayutl utl)
