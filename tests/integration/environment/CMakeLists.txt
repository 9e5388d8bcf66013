mainstay_script_test(environment_settings settings_test.py)
mainstay_script_test(environment_copies copies_test.py)
# A sanitizer's runtime must be the first library of a process, so nothing can be preloaded there.
if(NOT MAINSTAY_SANITIZER)
  add_library(odd_system MODULE odd_system.cc)
  target_link_libraries(odd_system PRIVATE mainstay_flags)
  add_dependencies(quick_tier odd_system)
  mainstay_script_test(environment_system system_test.py ARGS $<TARGET_FILE:odd_system> TIMEOUT 600)
endif()
