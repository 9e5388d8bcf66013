mainstay_library(bootstrap
  SRCS first_boot.cc gateway_client.cc join.cc join_advice.cc running_cluster.cc token_discovery.cc
  DEPS common env x509 net membership transport state datadir server http config)
