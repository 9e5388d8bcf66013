mainstay_library(bootstrap
  SRCS cluster_client.cc first_boot.cc join.cc join_advice.cc running_cluster.cc token_discovery.cc
  DEPS common env x509 net membership transport state datadir server config
  LIBS ms_proto)
