mainstay_library(shadow
  SRCS auditor.cc copier.cc directory.cc etcd_client.cc follower.cc kinship.cc other_members.cc record.cc
       rules.cc session.cc shadow.cc snapshot_source.cc state.cc
  DEPS common wire env net auth mvcc snapshot transport request state context datadir replication server backup
  LIBS ms_proto)
