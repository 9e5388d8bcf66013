mainstay_test(api_test
  SRCS rpc/protobuf_test.cc rpc/recent_traffic_test.cc rpc/request_log_test.cc rpc/service_builder_test.cc
       admin/usage_test.cc etcd/encode_test.cc etcd/stream_digest_test.cc observe/recorders_test.cc
       http/json_test.cc http/websocket_test.cc rpc/stall_guard_test.cc
  DEPS admin etcd http observe rpc kube server proto proto_admin sim_disk)
