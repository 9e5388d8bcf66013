mainstay_library(pod
  SRCS child_process.cc kubernetes_api.cc pod_command.cc
  DEPS common env fetch datadir client cli session)
