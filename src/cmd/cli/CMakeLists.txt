mainstay_library(cli
  SRCS command.cc completion.cc discovery.cc flags.cc progress_bar.cc standard_commands.cc table.cc
  DEPS common env release
  LIBS fmt::fmt)
