add_test(NAME main_process COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/process_test.sh ${CMAKE_BINARY_DIR}/bin)
add_test(NAME main_systemd_unit
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/systemd_test.sh ${CMAKE_BINARY_DIR}/bin)
set_tests_properties(main_systemd_unit PROPERTIES SKIP_RETURN_CODE 77)
mainstay_sanitized(main_process)
set_tests_properties(main_process main_systemd_unit PROPERTIES TIMEOUT 120)
add_test(NAME main_ctl COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/ctl_test.sh ${CMAKE_BINARY_DIR}/bin)
mainstay_sanitized(main_ctl)
set_tests_properties(main_ctl PROPERTIES TIMEOUT 120 LABELS integration)
foreach(case idle_connections soft_limit)
  add_test(NAME main_open_files_${case} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/open_files_test.sh ${CMAKE_BINARY_DIR}/bin ${case})
  mainstay_sanitized(main_open_files_${case})
  set_tests_properties(main_open_files_${case} PROPERTIES TIMEOUT 120 LABELS integration)
endforeach()
foreach(transport plain tls)
  add_test(NAME main_cluster_${transport}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/cluster_test.sh ${CMAKE_BINARY_DIR}/bin
            $<$<STREQUAL:${transport},tls>:--tls>)
  mainstay_sanitized(main_cluster_${transport})
  set_tests_properties(main_cluster_${transport} PROPERTIES TIMEOUT 180 LABELS integration)
endforeach()
add_test(NAME main_restore
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/restore_test.sh ${CMAKE_BINARY_DIR}/bin)
mainstay_sanitized(main_restore)
set_tests_properties(main_restore PROPERTIES TIMEOUT 120 LABELS integration)
add_test(NAME main_damage
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/damage_test.sh ${CMAKE_BINARY_DIR}/bin)
mainstay_sanitized(main_damage)
set_tests_properties(main_damage PROPERTIES TIMEOUT 300 LABELS integration)
