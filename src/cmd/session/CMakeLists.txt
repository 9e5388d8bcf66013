mainstay_library(session
  SRCS diagnosis.cc errors.cc json.cc printer.cc printer_endpoint.cc printer_lease.cc session.cc
  DEPS common env net transport client cli)
