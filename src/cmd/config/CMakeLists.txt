find_package(yaml-cpp REQUIRED)
mainstay_library(config
  SRCS config_file.cc default_host.cc flag_table.cc flag_values.cc obsolete_flags.cc old_variables.cc
       parse.cc shorthands.cc validate.cc
  DEPS common env x509 release net state backup rpc http
  LIBS yaml-cpp)
