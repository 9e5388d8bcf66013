mainstay_test(cli_test SRCS command_test.cc flags_test.cc go_text_test.cc printer_test.cc table_test.cc txn_language_test.cc DEPS cli)

# Against real programs: skips itself (exit 77) unless the environment at configure time names them.
add_test(NAME ctl_compare
  COMMAND ${CMAKE_SOURCE_DIR}/tests/conformance/ctl_compare.sh "$ENV{MAINSTAY_ETCDCTL}" $<TARGET_FILE:mainstayctl>
          "$ENV{MAINSTAY_ETCD}")
set_tests_properties(ctl_compare PROPERTIES SKIP_RETURN_CODE 77 TIMEOUT 600 LABELS conformance)
