mainstay_library(undelete
  SRCS backups.cc cluster.cc kubernetes.cc past.cc plan.cc search.cc writer.cc
  DEPS common env mvcc kube backup client cli session utl
  LIBS ms_proto_admin absl::strings)
