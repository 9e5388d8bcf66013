mainstay_library(apply
  SRCS applier.cc applier_conf.cc applier_install.cc apply_metrics.cc
       expansion_guard.cc revocation_barrier.cc state_hash.cc state_machine.cc write_origin.cc
  DEPS common wire env raft backend mvcc lease auth membership watch control request state context datadir space replication
  LIBS absl::any_invocable absl::flat_hash_map absl::inlined_vector)
