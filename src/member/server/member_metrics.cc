#include "member/server/member_metrics.h"

#include <algorithm>

#include "base/common/coding.h"
#include "member/server/components.h"

namespace mainstay::member {

template <class Read>
void MemberMetrics::AddCallbackGauge(const char* name, const char* help, Read read) {
  registry_.AddGaugeFn(name, help, [read] { return static_cast<double>(read()); });
  callback_gauge_names_.emplace_back(name);
}

MemberMetrics::MemberMetrics(const Components& member)
    : registry_(member.env.metrics),
      tolerance_(registry_.AddGauge("mainstay_failure_tolerance",
                                    "Voters that this member is connected to, counting itself, "
                                    "beyond the quorum. It is negative without a quorum. A voter "
                                    "whose data directory does not count is left out.")),
      full_tolerance_(registry_.AddGauge(
          "mainstay_failure_tolerance_when_healthy",
          "The value of mainstay_failure_tolerance while all voters are connected.")) {
  const mvcc::Store& store = *member.boot.store;
  registry_
      .AddGauge(
          "etcd_server_id",
          "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.",
          {{"server_id", HexId(member.boot.self.value())}})
      .Set(1);
  registry_
      .AddGauge("etcd_server_quota_backend_bytes", "Current backend storage quota size in bytes.")
      .Set(static_cast<double>(member.options.quota_bytes()));
  AddCallbackGauge("etcd_mvcc_db_total_size_in_bytes",
                   "Total size of the underlying database physically allocated in bytes.",
                   [&member] { return member.DbSize(); });
  AddCallbackGauge("etcd_mvcc_db_total_size_in_use_in_bytes",
                   "Total size of the underlying database logically in use in bytes.",
                   [&member] { return member.DbSizeInUse(); });
  AddCallbackGauge("mainstay_store_disk_bytes",
                   "Disk space of the store after compression, including garbage but not the WAL.",
                   [&member] { return member.DiskBytes(); });
  AddCallbackGauge("etcd_debugging_mvcc_current_revision", "The current revision of store.",
                   [&member] { return member.shared.revision.load(); });
  AddCallbackGauge("etcd_debugging_mvcc_compact_revision",
                   "The revision of the last compaction in store.",
                   [&store] { return store.View().compact_revision(); });
  AddCallbackGauge("etcd_mvcc_db_open_read_transactions",
                   "The number of currently open read transactions",
                   [&store] { return store.open_views(); });
  AddCallbackGauge(
      "mainstay_readers_waiting",
      "The number of reads in progress that are waiting for a slow client or in a queue. The "
      "history index counts as one on the member that writes the backups.",
      [&store] { return store.reader_costs().held_views; });
  AddCallbackGauge("mainstay_readers_retained_bytes",
                   "Bytes of memory in outdated key index nodes that reads in progress keep alive.",
                   [&store] { return store.reader_costs().retained_bytes; });
  AddCallbackGauge(
      "mainstay_readers_compaction_wait_bytes",
      "Bytes by which the store has grown since a compaction began to wait for reads in "
      "progress. 0 if no compaction is waiting.",
      [&store] { return store.reader_costs().compaction_wait_bytes; });
  AddCallbackGauge("etcd_debugging_auth_revision", "The current revision of auth store.",
                   [&member] { return member.authorizer.revision(); });
  AddCallbackGauge("mainstay_split_detected",
                   "1 while this member knows of a related cluster that claims one of the members, "
                   "or of a second live copy of a data directory, and 0 otherwise.",
                   [&member] { return !member.shared.split.Get().empty(); });
  AddCallbackGauge("mainstay_peer_misdirected",
                   "1 while a peer URL of this cluster leads to an unrelated cluster, or one of an "
                   "unrelated cluster leads to this member, and 0 otherwise.",
                   [&member] { return !member.shared.misdirected.Get().empty(); });
}

// Unregisters the callback gauges, because the registry may be scraped after the member is
// destroyed.
MemberMetrics::~MemberMetrics() {
  for (const std::string& name : callback_gauge_names_) {
    registry_.Remove(name, {});
  }
}

void MemberMetrics::UpdateFailureTolerance(const Context& c) {
  const std::vector<MemberId> voters = c.cluster.view()->Voters();
  const raft::PlaceStates places = c.PlacesOf(voters);
  const auto reliable = std::ranges::count_if(voters, [&](MemberId id) {
    const bool connected = id == c.self || c.peers.ActiveSince(id) != kNever;
    return connected && raft::FindDisputer(places, id) == raft::kNoMember;
  });
  const int quorum = membership::QuorumOf(static_cast<int>(voters.size()));
  tolerance_.Set(static_cast<double>(reliable - quorum));
  full_tolerance_.Set(static_cast<double>(std::ssize(voters) - quorum));
}

}  // namespace mainstay::member
