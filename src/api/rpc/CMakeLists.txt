mainstay_library(rpc
  SRCS auth_state.cc call.cc call_queue.cc client_table.cc cost_table.cc errors.cc grpc_handler.cc
       handler_util.cc loop.cc method_registry.cc recent_traffic.cc request_log.cc services.cc
       stall_guard.cc
  DEPS common wire env net state context server
  LIBS ms_proto absl::flat_hash_map absl::hash absl::any_invocable absl::time)
