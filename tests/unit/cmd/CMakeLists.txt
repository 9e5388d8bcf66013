mainstay_test(cli_test SRCS cli/command_test.cc cli/flags_test.cc cli/go_text_test.cc session/printer_test.cc cli/table_test.cc ctl/txn_language_test.cc ctl/value_diff_test.cc DEPS ctl)
