mainstay_library(rpc
  SRCS handler_util.cc admin.cc admin_fanout.cc
       admin_backups.cc admin_history.cc
       admin_diagnostics.cc
       auth_state.cc caller.cc
       admin_clients.cc admin_leases.cc admin_usage.cc client_table.cc
       auth.cc call.cc call_queue.cc cluster.cc election.cc encode.cc errors.cc grpc_handler.cc health.cc hub_stream.cc internal_client.cc kv.cc
       lease.cc lock.cc loop.cc maintenance.cc methods.cc migration.cc response_streamer.cc range.cc read_txn.cc reflection.cc services.cc snapshot.cc
       lock_queue.cc cost_table.cc request_log.cc stream_digest.cc txn_response.cc watch.cc
       audit_log.cc otlp.cc record_queue.cc tracer.cc
  DEPS common wire env fetch net server space mvcc watch lease auth membership
  LIBS ms_proto ms_proto_admin absl::flat_hash_map absl::hash absl::any_invocable absl::time)
