// etcd_dir.h says what is read. Every check here runs while etcd's directory is still unchanged, so
// after a refusal the operator can start etcd again.

#include "member/takeover/etcd_dir.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/log.h"
#include "base/common/newer_etcd.h"
#include "base/wire/parse.h"
#include "member/datadir/etcd_v2.h"
#include "member/datadir/log_salvage.h"
#include "member/datadir/non_key_state.h"
#include "member/request/entry_codec.h"
#include "member/request/request_kinds.h"
#include "member/takeover/etcd_log.h"
#include "proto/membershippb/membership.pb.h"
#include "raft/codec.h"
#include "store/membership/buckets.h"
#include "store/snapshot/bolt_reader.h"

namespace mainstay::takeover {
namespace {

using member::RequestKind;
using member::V2Request;

// The metadata and the membership stored in an etcd database.
struct DatabaseHead {
  std::string path;
  raft::EntryId applied;
  bool has_storage_version = false;  // True if etcd 3.6 or later wrote the database.
  membership::View cluster;
};

StatusOr<DatabaseHead> ReadDatabaseHead(FileSystem& files, const std::string& path) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, files.Open(path, OpenMode::kRead));
  DatabaseHead head;
  head.path = path;
  membership::Cluster cluster(membership::Cluster::Options{});
  const auto visit = [&](std::string_view bucket, std::string_view key, std::string_view value) {
    if (bucket == membership::kMembersBucket || bucket == membership::kRemovedBucket ||
        bucket == membership::kClusterBucket) {
      return cluster.LoadEntry(bucket, key, value);
    }
    if (bucket != member::kMetaBucket) {
      return absl::OkStatus();
    }
    // Ignore an index or term of the wrong length. The import of the database reports that error
    // later.
    if (key == "consistent_index" && value.size() == sizeof(uint64_t)) {
      head.applied.index = Index(LoadBE64(value.data()));
    } else if (key == "term" && value.size() == sizeof(uint64_t)) {
      head.applied.term = Term(LoadBE64(value.data()));
    } else if (key == member::kStorageVersionKey) {
      head.has_storage_version = true;
    }
    return absl::OkStatus();
  };
  StatusOr<snapshot::BoltReader> reader = snapshot::BoltReader::Open(*file);
  // Skip the bucket "key". It is nearly all of the file, and the import reads it later.
  const Status read =
      reader.ok() ? reader->Walk([](std::string_view) { return absl::OkStatus(); }, visit, "key")
                  : reader.status();
  if (!read.ok()) {
    return Annotate(absl::StatusCode::kDataLoss, read, fmt::format("{}: ", path));
  }
  // etcd stores the term since 3.5. Without it, the database cannot be matched to the WAL. A
  // database with index 0 has applied nothing, so it has no term in any version.
  if (head.applied.index > Index(0) && head.applied.term == Term(0)) {
    return FailedPrecondition(
        path + " was written by etcd 3.4 or older; upgrade the cluster to etcd 3.5 first");
  }
  head.cluster = *cluster.view();
  return head;
}

// Returns the database that etcd itself would start from. etcd saves a snapshot from its leader as
// <index>.snap.db, records it in the WAL, and only then renames it to `db`. After a crash in
// between, `db` is older than the WAL's last snapshot, whose index is `snapshot`. If the received
// file is missing too, CheckLogFitsStore() refuses the outdated `db`.
StatusOr<DatabaseHead> FindDatabase(FileSystem& files, const std::string& dir, Index snapshot) {
  MS_ASSIGN_OR_RETURN(DatabaseHead head, ReadDatabaseHead(files, dir + kEtcdDatabase));
  const std::string received = fmt::format("{}/{:016x}.snap.db", dir, snapshot.value());
  if (head.applied.index < snapshot && files.Exists(received)) {
    return ReadDatabaseHead(files, received);
  }
  return head;
}

// Returns true if `entry` may change the membership, the cluster version or the v2 keys. Among the
// applied entries, only these are needed again, so the others need not stay in memory.
bool ConcernsCluster(const raft::Entry& entry) {
  if (entry.is_conf_change() ||
      member::ReadV2Request(entry.data.view()).kind != V2Request::Kind::kNone) {
    return true;
  }
  for (WireReader r(entry.data.view()); r.Next();) {
    if (r.field() == static_cast<uint32_t>(RequestKind::kClusterVersionSet) ||
        r.field() == static_cast<uint32_t>(RequestKind::kClusterMemberAttrSet)) {
      return true;
    }
  }
  return false;
}

// If `entry` changes the membership or the cluster version, applies that change to `cluster`.
// Returns an error for any entry that Mainstay would be unable to apply.
Status ReplayOnCluster(const raft::Entry& entry, membership::Cluster& cluster) {
  backend::WriteBatch unused;
  if (entry.type == raft::EntryType::kConfChange) {
    MS_ASSIGN_OR_RETURN(const raft::ConfChange logged, raft::DecodeConfChange(entry.data));
    const membership::Change change{static_cast<membership::ChangeType>(logged.type),
                                    logged.node_id, logged.context.view()};
    // Apply the change only if it is valid. Raft also commits invalid changes, and etcd ignores
    // them when it applies the entry.
    if (cluster.Validate(change) == Error::kOk) {
      cluster.Apply(change, unused);
    }
    return absl::OkStatus();
  }
  // A new leader appends an empty entry, which holds no request.
  if (entry.data.empty()) {
    return absl::OkStatus();
  }
  if (member::ReadV2Request(entry.data.view()).kind == V2Request::Kind::kClientData) {
    // A write by a v2 client does not affect the membership. CheckV2Data() deals with such writes.
    return absl::OkStatus();
  }
  member::DecodedEntry request;
  // A configuration change that gets here is a ConfChangeV2, which etcd never proposes. The member
  // would meet any of these entries only after the takeover, when etcd can no longer be started.
  if (entry.is_conf_change() || !member::DecodeAnyEntry(entry.data.view(), &request) ||
      !request.supported) {
    return FailedPrecondition(fmt::format(
        "Raft entry {} holds a request that this version cannot apply", entry.index.value()));
  }
  const auto kind = static_cast<RequestKind>(request.kind);
  if (membershippb::ClusterVersionSetRequest set;
      kind == RequestKind::kClusterVersionSet && wire::Parse(request.request, &set)) {
    cluster.SetClusterVersion(set.ver(), unused);
  }
  if (membershippb::ClusterMemberAttrSetRequest set;
      kind == RequestKind::kClusterMemberAttrSet && wire::Parse(request.request, &set)) {
    const auto& urls = set.member_attributes().client_urls();
    // The call fails if the member has been removed. Ignore that error, as etcd does.
    (void)cluster.SetAttributes(MemberId(set.member_id()), set.member_attributes().name(),
                                {urls.begin(), urls.end()}, unused);
  }
  return absl::OkStatus();
}

StatusOr<membership::View> ClusterAfter(const membership::View& before,
                                        std::span<const raft::Entry> entries,
                                        const member::Options& options) {
  // The limit on learners decides whether the addition of a learner is valid. With another limit
  // than the member's own, this replay could end with other members than the member will have.
  membership::Cluster cluster({.learners_max = options.learners_max});
  cluster.Adopt(before);
  for (const raft::Entry& entry : entries) {
    MS_RETURN_IF_ERROR(ReplayOnCluster(entry, cluster));
  }
  return *cluster.view();
}

// Copies the names that `cluster` lacks from the database. After `etcdutl snapshot restore`, the v2
// store has no name for an initial member that has not served yet, but the database has one. The
// name is how Mainstay tells an initial member from one that was added later. Without it, a member
// that still has its data from before the restore would be admitted as a new one, and could undo
// the restore.
void AddMissingNames(const membership::View& database, membership::View* cluster) {
  for (auto& [id, member] : cluster->members) {
    if (const membership::Member* const named = database.Find(id);
        named != nullptr && member.name.empty()) {
      member.name = named->name;
    }
  }
}

// Checks for keys written through etcd's v2 API, which Mainstay cannot convert. `keys` holds the v2
// keys that existed before `entries`. The function adds the keys that `entries` write, and removes
// the keys that committed entries delete. If any key remains, `policy` decides between an error and
// a warning. An uncommitted entry may or may not take effect, so its write counts and its deletion
// does not.
Status CheckV2Data(std::set<std::string> keys,
                   std::span<const raft::Entry> entries,
                   Index commit,
                   V2Data policy) {
  for (const raft::Entry& entry : entries) {
    const V2Request v2 =
        entry.is_conf_change() ? V2Request() : member::ReadV2Request(entry.data.view());
    if (v2.kind == V2Request::Kind::kClientData) {
      keys.insert(v2.path);
    } else if (v2.removes != V2Request::Removes::kNothing && entry.index <= commit) {
      keys.erase(v2.path);
      if (v2.removes == V2Request::Removes::kTree) {
        // This range holds exactly the keys that begin with the path and a slash.
        keys.erase(keys.lower_bound(v2.path + '/'), keys.lower_bound(v2.path + char{'/' + 1}));
      }
    }
  }
  if (keys.empty()) {
    return absl::OkStatus();
  }
  if (policy == V2Data::kRefuse) {
    return FailedPrecondition(fmt::format(
        "it holds v2 data, such as the key {}, and Mainstay has no v2 API; delete the v2 keys with "
        "etcd, or leave them behind with --v2-deprecation=write-only-skip-check",
        *keys.begin()));
  }
  MS_LOG(kWarn, "v2 keys are not taken over; they remain only in etcd's preserved files")
      .Unsigned("count", keys.size())
      .Str("first-key", *keys.begin());
  return absl::OkStatus();
}

// Checks that the membership in the database matches the Raft configuration in the WAL. A member
// that disagrees with its peers about the voters could split the cluster.
Status CheckMembers(const membership::View& cluster,
                    const raft::ConfState& at_snapshot,
                    std::span<const raft::Entry> since) {
  std::set<MemberId> known(at_snapshot.voters.begin(), at_snapshot.voters.end());
  known.insert(at_snapshot.learners.begin(), at_snapshot.learners.end());
  const auto disagree = [](MemberId id) {
    return DataLoss(fmt::format("the database and the WAL disagree about member {:x}", id.value()));
  };
  // Each member of the WAL's snapshot must still be a member, or must have been removed. Otherwise
  // the database has missed its addition, and this member would count a quorum among too few
  // voters.
  for (const MemberId id : known) {
    if (!cluster.members.contains(id) && !cluster.removed.contains(id)) {
      return disagree(id);
    }
  }
  for (const raft::Entry& entry : since) {
    if (entry.is_conf_change()) {
      MS_ASSIGN_OR_RETURN(const raft::ConfChange change, raft::DecodeConfChange(entry.data));
      known.insert(change.node_id);
    }
  }
  // Each member must come from that snapshot or from a later entry. Otherwise the database has
  // missed a removal, or belongs to another cluster. A voter never becomes a learner again, so such
  // a member means that the database has missed a promotion.
  for (const auto& [id, member] : cluster.members) {
    if (!known.contains(id) ||
        (member.is_learner &&
         std::count(at_snapshot.voters.begin(), at_snapshot.voters.end(), id) > 0)) {
      return disagree(id);
    }
  }
  return absl::OkStatus();
}

// Checks that Mainstay supports the cluster's version and that the WAL belongs to this etcd member.
// `cluster` is the membership after all entries in the WAL.
Status CheckCanServe(const membership::View& cluster, const EtcdLog& log, const std::string& name) {
  const std::optional<Version> version = ParseServerVersion(cluster.cluster_version);
  // Skip the version check if the cluster version is kClusterVersionMin ("3.0.0"). That value is
  // only a placeholder, which a new cluster uses until the versions of all members are known.
  const bool has_real_version = version && cluster.cluster_version != member::kClusterVersionMin;
  // Members older than 3.5 crash on Mainstay's Raft entries. A cluster that is newer than
  // kServerVersion may commit requests that Mainstay cannot apply.
  if (has_real_version &&
      (version < member::kEtcd35 || version > ParseServerVersion(member::kServerVersion))) {
    return FailedPrecondition(fmt::format(
        "the cluster runs etcd {}, and Mainstay takes over from 3.5, 3.6 and 3.7; {}",
        version->Short(), version < member::kEtcd35 ? "upgrade etcd first" : kNewerEtcdAdvice));
  }
  // The instance number is a random ID of a data directory, which only Mainstay writes into a WAL.
  // Such a WAL belongs to another directory, whose member would lose it to this takeover.
  if (log.identity.instance != 0) {
    return FailedPrecondition("the WAL in " + log.dir +
                              " was written by Mainstay and not by etcd; check --wal-dir");
  }
  // Detect a --wal-dir that points to another member's WAL. The WAL records its owner's member ID,
  // but etcd's database does not. So compare the WAL's owner with --name, and fail if --name
  // belongs to a different member. With that WAL, two servers would vote under one member ID. A
  // name that belongs to nobody is accepted, because etcd lets a member change its name. An owner
  // that has not started has no name to compare.
  const membership::Member* const self = cluster.Find(log.identity.member);
  const bool owner_has_other_name = self != nullptr && self->IsStarted() && self->name != name;
  for (const auto& [id, member] : cluster.members) {
    if (owner_has_other_name && member.name == name) {
      return FailedPrecondition(
          fmt::format("the WAL in {} belongs to member {}, not to {}; check --name and --wal-dir",
                      log.dir, self->name, name));
    }
  }
  return absl::OkStatus();
}

// etcd writes entries before the hard state, so after a crash the last entry can have a newer
// term than the hard state. Raft requires that a member's term is at least that of its log, so
// make the two consistent again. The repair is safe, since etcd had not acknowledged those
// entries yet.
void RepairTerm(const std::vector<raft::Entry>& entries, EtcdMember& out) {
  if (!entries.empty() && entries.back().term > out.log.hard_state.term) {
    if (out.log.hard_state.commit == Index(0)) {
      // Nothing is committed, so these entries are from an interrupted bootstrap. Startup will
      // write them again.
      out.log.entries.clear();
    } else {
      // The recorded vote belongs to the older term. etcd has sent no vote in the newer term,
      // because it would have synced the hard state first.
      out.log.hard_state.term = entries.back().term;
      out.log.hard_state.vote = raft::kNoMember;
    }
  }
}

}  // namespace

StatusOr<EtcdMember> ReadEtcdDir(FileSystem& files,
                                 const member::DataDir& dir,
                                 const member::Options& options,
                                 V2Data v2_data) {
  const std::string snap_dir = dir.member + member::kSnapDir;
  MS_ASSIGN_OR_RETURN(const EtcdLog log, ScanEtcdLog(files, dir.wal));
  MS_ASSIGN_OR_RETURN(const DatabaseHead head, FindDatabase(files, snap_dir, log.snapshot.index));
  const raft::EntryId applied = head.applied;
  MS_ASSIGN_OR_RETURN(const std::vector<raft::Entry> entries,
                      ReadEtcdEntries(files, log, [&](const raft::Entry& entry) {
                        return entry.index > applied.index || ConcernsCluster(entry);
                      }));
  MS_RETURN_IF_ERROR(
      member::CheckLogFitsStore(log.snapshot.id(), entries, log.hard_state.commit, applied));
  // CheckLogFitsStore() has shown that the WAL covers the database's applied index, so these spans
  // are in range.
  const auto stored = std::span(entries).first(applied.index - log.snapshot.index);
  const auto pending = std::span(entries).subspan(stored.size());

  EtcdMember out;
  out.database = head.path;
  out.cluster = head.cluster;
  std::set<std::string> v2_keys;
  if (!head.has_storage_version) {
    // etcd 3.5 wrote this database, so its member list is unreliable: it may include removed
    // members or miss promotions. Rebuild the membership from the v2 store in the last .snap file,
    // and from the entries applied since.
    membership::View at_snapshot;
    // Without a snapshot there is no .snap file, and the WAL holds the whole history.
    if (log.snapshot.index > Index(0)) {
      MS_ASSIGN_OR_RETURN(const Buffer v2_store, ReadSnapFile(files, snap_dir, log.snapshot.id()));
      MS_ASSIGN_OR_RETURN(at_snapshot, member::DecodeV2Store(v2_store.view(), &v2_keys));
    }
    MS_ASSIGN_OR_RETURN(out.cluster, ClusterAfter(at_snapshot, stored, options));
    AddMissingNames(head.cluster, &out.cluster);
  }
  // Look for keys written through etcd's v2 API, which the conversion would lose. For etcd 3.5,
  // check all entries. etcd 3.6 and later have no v2 API, so their applied v2 keys are already
  // inaccessible. For those versions, check only the unapplied entries.
  MS_RETURN_IF_ERROR(CheckV2Data(std::move(v2_keys), head.has_storage_version ? pending : entries,
                                 std::max(log.hard_state.commit, applied.index), v2_data));
  // Check the membership against the Raft configuration in the WAL. Skip the check if the WAL has a
  // snapshot record that lists no voters. etcd 3.4 wrote such records, and they give nothing to
  // compare with. Index 0 means that there is no snapshot yet. The check then works, because the
  // entries add every member.
  if (log.snapshot.index == Index(0) || !log.snapshot.conf_state.voters.empty()) {
    MS_RETURN_IF_ERROR(CheckMembers(out.cluster, log.snapshot.conf_state, stored));
  }
  MS_ASSIGN_OR_RETURN(const membership::View at_end, ClusterAfter(out.cluster, pending, options));
  MS_RETURN_IF_ERROR(CheckCanServe(at_end, log, options.name));

  out.log.metadata = log.identity;
  // Derive the Raft configuration from the membership instead of reading "confState" from the
  // database. After `etcdutl snapshot restore`, that key still describes the old cluster.
  out.log.snapshot = {{out.cluster.Voters(), out.cluster.Learners()}, applied.index, applied.term};
  out.log.entries.assign(pending.begin(), pending.end());
  out.log.hard_state = log.hard_state;
  // Raise the commit index to the database's applied index. The value in the WAL may be stale,
  // because etcd does not sync the WAL when only the commit index changes. Raft cannot start with
  // an applied index above its commit index.
  out.log.hard_state.commit = std::max(log.hard_state.commit, applied.index);
  RepairTerm(entries, out);
  return out;
}

}  // namespace mainstay::takeover
