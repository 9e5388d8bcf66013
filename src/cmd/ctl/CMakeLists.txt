mainstay_library(ctl
  SRCS admin_output.cc
       client_commands.cc
       status_command.cc
       auth_commands.cc check_commands.cc cluster_commands.cc concurrency_commands.cc fetch.cc kv_commands.cc
       kv_requests.cc lease_commands.cc member_commands.cc migrate_command.cc migrate_copy.cc migrate_source.cc
       mirror_command.cc distributed_lock.cc quota_commands.cc root.cc snapshot_commands.cc txn_language.cc watch_command.cc
  DEPS common env membership snapshot transport backup client cli session utl
  LIBS ms_proto_admin)

add_executable(mainstayctl main.cc)
target_link_libraries(mainstayctl PRIVATE ms_ctl)
