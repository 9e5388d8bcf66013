mainstay_test(cli_test SRCS cli/command_test.cc cli/flags_test.cc cli/go_text_test.cc session/printer_test.cc cli/table_test.cc ctl/txn_language_test.cc DEPS ctl)

# Compares mainstayctl with a real etcdctl. The test is skipped (exit code 77) unless
# MAINSTAY_ETCDCTL and MAINSTAY_ETCD were set in the environment when CMake ran.
add_test(NAME ctl_compare
  COMMAND ${CMAKE_SOURCE_DIR}/tests/conformance/ctl_compare.sh "$ENV{MAINSTAY_ETCDCTL}" $<TARGET_FILE:mainstayctl>
          "$ENV{MAINSTAY_ETCD}")
set_tests_properties(ctl_compare PROPERTIES SKIP_RETURN_CODE 77 TIMEOUT 600 LABELS conformance)
