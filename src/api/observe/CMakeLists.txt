mainstay_library(observe
  SRCS audit_log.cc otlp.cc record_queue.cc tracer.cc
  DEPS common wire env net mvcc rpc
  LIBS ms_proto)
