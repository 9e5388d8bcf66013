mainstay_library(etcd
  SRCS auth.cc caller.cc cluster.cc election.cc encode.cc health.cc hub_stream.cc internal_client.cc
       kv.cc lease.cc lock.cc lock_queue.cc maintenance.cc methods.cc range.cc
       read_txn.cc reflection.cc response_streamer.cc snapshot.cc stream_digest.cc txn_response.cc
       watch.cc
  DEPS common wire env net mvcc lease auth watch server rpc
  LIBS ms_proto)
