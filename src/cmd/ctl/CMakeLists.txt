pkg_check_modules(NCURSES REQUIRED ncurses)

mainstay_library(ctl
  SRCS admin_output.cc root.cc
       cluster/auth_commands.cc cluster/check_commands.cc cluster/cluster_commands.cc
       cluster/member_commands.cc cluster/quota_commands.cc
       console/access.cc console/changes.cc console/console_command.cc console/handler.cc
       console/key_change.cc console/members.cc console/page_json.cc console/search.cc
       health/backup_checks.cc health/collector.cc health/doctor_checks.cc health/doctor_commands.cc
       health/endpoint_identity.cc health/findings.cc health/status_command.cc health/tar_archive.cc
       inspect/client_commands.cc inspect/history_command.cc inspect/screen.cc inspect/usage_commands.cc
       inspect/dated_writes.cc inspect/get_at.cc inspect/object_key.cc inspect/write_filter.cc
       inspect/entry_list.cc inspect/history_text.cc inspect/undo_advice.cc inspect/top_view.cc
       kv/concurrency_commands.cc kv/decoded_output.cc kv/distributed_lock.cc kv/kv_commands.cc kv/kv_requests.cc
       kv/lease_commands.cc kv/mirror_command.cc kv/txn_language.cc kv/watch_command.cc
       recovery/archive_end.cc recovery/backup_commands.cc recovery/backup_output.cc recovery/recover_command.cc
       recovery/snapshot_commands.cc recovery/survivors.cc
       past/backup_source.cc past/past_flags.cc past/remote_cluster.cc
       past/api_server_settings.cc past/copy_user.cc past/past_command.cc past/past_state.cc
       past/private_api_server.cc past/running_api_server.cc past/slow_step.cc past/load_state.cc
       undo/kubectl.cc undo/report.cc undo/revert_command.cc undo/sentences.cc undo/undelete_command.cc
       undo/undo_flags.cc undo/undo_run.cc
  DEPS common env kube kube_fields fetch x509 net raft backend mvcc lease membership snapshot transport datadir backup client cli diff session utl history undo pod
  LIBS ms_proto_admin absl::strings absl::time ${NCURSES_LINK_LIBRARIES})
set_source_files_properties(inspect/screen.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON INCLUDE_DIRECTORIES "${NCURSES_INCLUDE_DIRS}")

# Embeds the console's web page and Chart.js. The generated file is a library of its own, so that
# the commands neither wait for it nor are recompiled after a change to the page.
find_file(MAINSTAY_CHART_JS chart.min.js PATHS /usr/share/javascript/chart.js NO_CMAKE_FIND_ROOT_PATH
  PATH_SUFFIXES lib/node_modules/chart.js/dist DOC "The file chart.min.js of Chart.js 3.9")
if(NOT MAINSTAY_CHART_JS)
  message(FATAL_ERROR "Chart.js is missing. docs/dev/build.md says how to install it.")
endif()
set(page_files activity.js api.js changes.js charts.js clients.js console.css dom.js findings.js format.js
  history.js icon.svg index.html main.js overview.js space.js treemap.js writes.js)
list(TRANSFORM page_files PREPEND ${CMAKE_CURRENT_SOURCE_DIR}/console/page/)
list(APPEND page_files ${MAINSTAY_CHART_JS})
set(embedded ${CMAKE_BINARY_DIR}/generated/console_files.cc)
add_custom_command(OUTPUT ${embedded} DEPENDS ${page_files} console/embed_files.cmake VERBATIM
  COMMAND ${CMAKE_COMMAND} "-DFILES=${page_files}" -DOUTPUT=${embedded}
          -P ${CMAKE_CURRENT_SOURCE_DIR}/console/embed_files.cmake)
add_library(ms_console_files STATIC ${embedded})
target_link_libraries(ms_console_files PRIVATE mainstay_flags)
set_target_properties(ms_console_files PROPERTIES UNITY_BUILD OFF)
target_link_libraries(ms_ctl PRIVATE ms_console_files)

mainstay_tool(mainstayctl ctl)
