pkg_check_modules(NCURSES REQUIRED ncurses)

mainstay_library(ctl
  SRCS admin_output.cc
       backup_commands.cc backup_output.cc
       client_commands.cc
       history_command.cc value_diff.cc value_lines.cc
       console_command.cc console/access.cc console/handler.cc
       endpoint_identity.cc status_command.cc
       recover_command.cc survivors.cc
       undelete_command.cc
       doctor_checks.cc doctor_commands.cc tar_archive.cc
       usage_commands.cc screen.cc
       auth_commands.cc check_commands.cc cluster_commands.cc concurrency_commands.cc kv_commands.cc
       kv_requests.cc lease_commands.cc member_commands.cc migrate_command.cc migrate_copy.cc migrate_source.cc
       mirror_command.cc distributed_lock.cc quota_commands.cc root.cc snapshot_commands.cc txn_language.cc watch_command.cc
  DEPS common env fetch net membership snapshot transport backup client cli session utl undelete
  LIBS ms_proto_admin absl::strings absl::time ${NCURSES_LINK_LIBRARIES})
set_source_files_properties(screen.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON INCLUDE_DIRECTORIES "${NCURSES_INCLUDE_DIRS}")

# dtl 1.20 has a const method that assigns to a field, which Clang 19 rejects. Use a corrected copy of
# its headers.
find_path(DTL_INCLUDE_DIR dtl/dtl.hpp REQUIRED)
set(dtl_copy ${CMAKE_BINARY_DIR}/generated)
file(COPY ${DTL_INCLUDE_DIR}/dtl DESTINATION ${dtl_copy} PATTERN Diff.hpp EXCLUDE)
file(READ ${DTL_INCLUDE_DIR}/dtl/Diff.hpp dtl_diff)
string(REPLACE "enableTrivial () const" "enableTrivial ()" dtl_diff "${dtl_diff}")
file(CONFIGURE OUTPUT ${dtl_copy}/dtl/Diff.hpp CONTENT "@dtl_diff@" @ONLY)
target_include_directories(ms_ctl SYSTEM PRIVATE ${dtl_copy})

# Embeds the console's web page and Chart.js. The generated file is compiled separately, so that a
# change to the page does not recompile the commands.
find_file(MAINSTAY_CHART_JS chart.min.js PATHS /usr/share/javascript/chart.js NO_CMAKE_FIND_ROOT_PATH
  DOC "The file chart.min.js of Chart.js 3.9")
if(NOT MAINSTAY_CHART_JS)
  message(FATAL_ERROR "Chart.js is missing. Run tools/install_dependencies, or set MAINSTAY_CHART_JS.")
endif()
set(page_files api.js charts.js clients.js console.css dom.js format.js history.js icon.svg index.html
  main.js overview.js space.js treemap.js)
list(TRANSFORM page_files PREPEND ${CMAKE_CURRENT_SOURCE_DIR}/console/page/)
list(APPEND page_files ${MAINSTAY_CHART_JS})
set(embedded ${CMAKE_BINARY_DIR}/generated/console_files.cc)
add_custom_command(OUTPUT ${embedded} DEPENDS ${page_files} console/embed_files.cmake VERBATIM
  COMMAND ${CMAKE_COMMAND} "-DFILES=${page_files}" -DOUTPUT=${embedded}
          -P ${CMAKE_CURRENT_SOURCE_DIR}/console/embed_files.cmake)
target_sources(ms_ctl PRIVATE ${embedded})
set_source_files_properties(${embedded} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

add_executable(mainstayctl main.cc)
target_link_libraries(mainstayctl PRIVATE ms_ctl ms_tls_offer)
