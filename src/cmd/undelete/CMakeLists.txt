mainstay_library(undelete
  SRCS backups.cc cluster.cc kubernetes.cc past.cc plan.cc room.cc saved_plan.cc search.cc writer.cc
  DEPS common env mvcc space kube backup client cli session utl
  LIBS ms_proto_admin absl::strings)
