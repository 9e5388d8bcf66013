mainstay_library(session
  SRCS diagnosis.cc errors.cc grpc_log.cc json.cc long_output.cc printer.cc printer_endpoint.cc printer_lease.cc session.cc
  DEPS common env x509 net transport client cli
  LIBS $<TARGET_NAME_IF_EXISTS:absl::log_initialize> $<TARGET_NAME_IF_EXISTS:absl::log_sink_registry>)
