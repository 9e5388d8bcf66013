find_package(OpenSSL REQUIRED)

mainstay_library(rpc
  SRCS answer.cc auth.cc call.cc cluster.cc election.cc encode.cc errors.cc grpc_handler.cc health.cc hub_stream.cc inner.cc kv.cc
       lease.cc lock.cc loop.cc maintenance.cc methods.cc password_queue.cc pump.cc range.cc read_txn.cc reflection.cc services.cc snapshot.cc
       turn.cc txn_answer.cc watch.cc
  DEPS common wire env net server mvcc watch lease auth membership
  LIBS ms_proto OpenSSL::Crypto absl::flat_hash_map absl::any_invocable)
