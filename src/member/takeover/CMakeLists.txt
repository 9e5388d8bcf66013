mainstay_library(takeover
  SRCS etcd_dir.cc etcd_log.cc export.cc swap.cc takeover.cc
  DEPS common env raft wal backend mvcc membership snapshot request state space datadir)
