find_package(ZLIB REQUIRED)
mainstay_library(cli
  SRCS auth_commands.cc check_commands.cc cluster_commands.cc command.cc completion.cc concurrency_commands.cc
       errors.cc fetch.cc flags.cc json.cc kv_commands.cc kv_requests.cc lease_commands.cc member_commands.cc
       compressed_snapshot.cc diagnosis.cc local_snapshot.cc stopped_member.cc
       migrate_command.cc migrate_copy.cc migrate_source.cc
       mirror_command.cc ownership.cc printer.cc printer_endpoint.cc printer_lease.cc progress_bar.cc restore_command.cc root.cc session.cc snapshot_commands.cc
       table.cc txn_language.cc utility_commands.cc watch_command.cc
       drill_command.cc inspect_commands.cc scratch_dir.cc snapshot_source.cc undelete.cc
  DEPS client transport common env backend membership snapshot storage migration backup release
  LIBS fmt::fmt ZLIB::ZLIB)

add_executable(mainstayctl ctl_main.cc)
target_link_libraries(mainstayctl PRIVATE ms_cli)
add_executable(mainstayutl utl_main.cc)
target_link_libraries(mainstayutl PRIVATE ms_cli)
