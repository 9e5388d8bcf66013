mainstay_library(state
  SRCS logins.cc removal.cc repair_state.cc version.cc
  DEPS common env raft mvcc auth control request)
