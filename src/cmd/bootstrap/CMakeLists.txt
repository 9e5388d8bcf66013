mainstay_library(bootstrap
  SRCS first_boot.cc gateway_client.cc join.cc running_cluster.cc token_discovery.cc
  DEPS common env net membership transport state datadir server http config)
