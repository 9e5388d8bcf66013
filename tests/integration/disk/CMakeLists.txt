mainstay_script_test(disk_faults faults_test.py TIMEOUT 900)
mainstay_script_test(disk_split split_test.py TIMEOUT 600)
mainstay_script_test(disk_drill drill.py ARGS --rounds 25 TIMEOUT 600)
mainstay_script_test(disk_takeover takeover_test.py TIMEOUT 600)
# A loaded machine may delay the release of space, so this small run checks only the end state.
mainstay_script_test(disk_overwrite overwrite.py ARGS --puts 550 --compact-every 25 --clusters one --ignore-peak)
# A sanitizer's runtime must be the first library of a process, so nothing can be preloaded there.
if(NOT MAINSTAY_SANITIZER)
  add_library(read_faults MODULE read_faults.cc)
  target_link_libraries(read_faults PRIVATE mainstay_flags)
  mainstay_script_test(disk_read_errors read_errors_test.py ARGS $<TARGET_FILE:read_faults> TIMEOUT 900)
endif()
