#include "storage/boot.h"

#include <algorithm>
#include <utility>

#include "common/coding.h"
#include "common/log.h"
#include "membership/member.h"
#include "request/removal.h"
#include "storage/conf_state_json.h"
#include "storage/first_entries.h"
#include "storage/side_state.h"

namespace mainstay::server {
namespace {

// A log without an entry: of a first boot that was cut off before its first entries were down, or
// of a member that joined a running cluster and was not reached yet. The founders of the former are
// those that the log's identity was made of; the latter has none.
std::vector<membership::Member> FoundersOf(const RecoveredLog& log, const Options& options) {
  StatusOr<NewMember> who = NewMemberFrom(options);
  if (!who.ok() || who->ids.member != log.member || who->ids.cluster != log.cluster) {
    return {};
  }
  return std::move(who->founders);
}

Status LoadSideState(BootResult& out,
                     ClusterId cluster,
                     const Options& options,
                     MetricRegistry& metrics) {
  MS_ASSIGN_OR_RETURN(auth::View users, LoadUsers(*out.backend));
  out.users = std::make_unique<auth::Store>(std::move(users));
  MS_ASSIGN_OR_RETURN(out.cluster, LoadCluster(*out.backend, cluster, options));
  MS_ASSIGN_OR_RETURN(out.lessor, LoadLessor(*out.backend, *out.store, options, metrics));
  MS_ASSIGN_OR_RETURN(const std::vector<std::string> alarms, LoadAlarmKeys(*out.backend));
  out.alarms = std::make_unique<Alarms>(metrics);
  for (const std::string& key : alarms) {
    MS_RETURN_IF_ERROR(out.alarms->Load(key));
  }
  return out.backend
      ->Get(nullptr, backend::StateKey(kMetaBucket, kStorageVersionKey), &out.storage_version)
      .status();
}

// Whether the log says that `id` is what the store says it is, or cannot tell.
bool Holds(const RecoveredLog& log, raft::EntryId id) {
  if (id.index == log.compacted.index) {
    return log.compacted.term == id.term || log.compacted.term == Term(0);
  }
  const auto entry = std::find_if(log.entries.begin(), log.entries.end(),
                                  [&](const raft::Entry& e) { return e.index == id.index; });
  return entry != log.entries.end() && entry->term == id.term;
}

// A leader's snapshot became the store, and the power went before the log was restarted behind it:
// that is done now (docs/on-disk-format.md).
Status FinishInstall(const BootResult& out, RecoveredLog& log) {
  if (out.dir.installed != out.applied || Holds(log, out.applied)) {
    return absl::OkStatus();
  }
  MS_LOG(kInfo, "finishing the installation of a snapshot")
      .Unsigned("snapshot-index", out.applied.index.value())
      .Unsigned("snapshot-term", out.applied.term.value());
  if (log.hard_state.term < out.applied.term) {
    log.hard_state = {out.applied.term, raft::kNobody, Index(0)};
  }
  log.hard_state.commit = out.applied.index;
  log.entries.clear();
  log.compacted = out.applied;
  return log.log->Restart({out.initial.conf_state, out.applied.index, out.applied.term},
                          log.hard_state);
}

// What the log and the store say must fit together, else something on this disk is not what it was.
Status CheckFit(const BootResult& out, const RecoveredLog& log) {
  const Index last = log.entries.empty() ? log.compacted.index : log.entries.back().index;
  const std::string at = std::to_string(out.applied.index.value());
  if (out.applied.index < log.compacted.index) {
    return DataLoss(
        "the store holds the log up to index " + at + " but the log begins after index " +
        std::to_string(log.compacted.index.value()) + ": entries between them are missing");
  }
  if (out.applied.index > last) {
    return DataLoss("the store holds the log up to index " + at + " but the log ends at index " +
                    std::to_string(last.value()) + ": the log lost its end");
  }
  if (log.hard_state.commit > last) {
    return DataLoss("index " + std::to_string(log.hard_state.commit.value()) +
                    " is committed but the log ends at index " + std::to_string(last.value()));
  }
  return absl::OkStatus();
}

// DataLoss of the store, as against that of the log, goes to `store_fault`.
Status Note(Status status, std::string* store_fault) {
  if (absl::IsDataLoss(status)) {
    *store_fault = Message(status);
  }
  return status;
}

Status BootFromStore(const Options& options,
                     const Environment& env,
                     const LogOpener& open_log,
                     BootResult& out) {
  // Known to be good before anything is made.
  std::optional<NewMember> fresh;
  if (!out.dir.has_log) {
    MS_ASSIGN_OR_RETURN(fresh, NewMemberFrom(options));
    if (env.peers == nullptr && fresh->founders.size() != 1) {
      return FailedPrecondition(
          "a cluster of several members, but this one has no links to others");
    }
  }
  StatusOr<std::unique_ptr<backend::Backend>> backend = env.open_backend(out.dir.store);
  MS_RETURN_IF_ERROR(Note(backend.status(), &out.store_fault));
  out.backend = *std::move(backend);
  const backend::AppliedMark mark = out.backend->applied();
  out.applied = {mark.term, mark.index};
  if (fresh && mark.index != Index(0)) {
    return FailedPrecondition("the store in " + out.dir.store +
                              " holds data but there is no log in " + out.dir.wal +
                              "; restore a snapshot into a new --data-dir");
  }
  std::optional<LogIdentity> create;
  if (fresh) {
    create = fresh->ids;
  }
  MS_ASSIGN_OR_RETURN(RecoveredLog log, open_log(out.dir.wal, create, out.applied));
  StatusOr<raft::ConfState> conf_state = LoadConfState(*out.backend);
  MS_RETURN_IF_ERROR(Note(conf_state.status(), &out.store_fault));
  out.initial.conf_state = *std::move(conf_state);
  MS_RETURN_IF_ERROR(FinishInstall(out, log));
  if (log.entries.empty() && log.compacted.index == Index(0)) {
    const auto founders = fresh ? std::move(fresh->founders) : FoundersOf(log, options);
    if (!founders.empty()) {
      MS_RETURN_IF_ERROR(WriteFirstEntries(log, FirstEntries(founders)));
    }
  }
  MS_RETURN_IF_ERROR(CheckFit(out, log));
  out.self = log.member;
  StatusOr<std::unique_ptr<mvcc::Store>> store = mvcc::Store::Open(
      *out.backend, {.saved_index = {&env.files, out.dir.store + kSavedIndexFile}});
  MS_RETURN_IF_ERROR(Note(store.status(), &out.store_fault));
  out.store = *std::move(store);
  MS_RETURN_IF_ERROR(Note(LoadSideState(out, log.cluster, options, env.metrics), &out.store_fault));
  if (options.force_new_cluster && !fresh) {
    MS_RETURN_IF_ERROR(WriteLastMember(*out.cluster->view(), out.applied.index, options, log));
  } else if (out.cluster->view()->removed.contains(out.self)) {
    return RemovedFromCluster();
  }
  out.initial.hard_state = log.hard_state;
  // What the store holds was committed, also where the last move of the commit index was not
  // synced.
  out.initial.hard_state.commit = std::max(log.hard_state.commit, out.applied.index);
  out.initial.compacted = log.compacted;
  out.initial.entries = std::move(log.entries);
  out.initial.applied = out.applied.index;
  out.log = std::move(log.log);
  return absl::OkStatus();
}

// Leaves the log as it is but keeps only what nobody knows to be committed in memory: all else is
// in the store that is to come.
StatusOr<RecoveredLog> OpenLogAtCommit(const std::string& dir, const LogOpener& open_log) {
  Index commit;
  {
    MS_ASSIGN_OR_RETURN(const RecoveredLog log,
                        open_log(dir, std::nullopt, {Term(0), Index(~uint64_t{0})}));
    commit = log.hard_state.commit;
  }
  MS_ASSIGN_OR_RETURN(RecoveredLog log, open_log(dir, std::nullopt, {Term(0), commit}));
  const auto behind = std::find_if(log.entries.begin(), log.entries.end(),
                                   [&](const raft::Entry& entry) { return entry.index > commit; });
  if (behind != log.entries.begin()) {
    log.compacted = std::prev(behind)->id();
    log.entries.erase(log.entries.begin(), behind);
  }
  if (log.compacted.index != commit) {
    return DataLoss("index " + std::to_string(commit.value()) +
                    " is committed but the log does not reach it");
  }
  return log;
}

// The configuration stays unknown, so that this member cannot lead; a leader finds it all the same.
Status BootWithoutStore(const Options& options,
                        const Environment& env,
                        const LogOpener& open_log,
                        BootResult& out) {
  out.cluster = std::make_unique<membership::Cluster>(
      membership::Cluster::Options{.learners_max = options.learners_max});
  const Status members = LoadMembersCopy(env.files, out.dir.member, out.cluster.get());
  if (env.peers == nullptr || options.force_new_cluster || !members.ok() ||
      out.cluster->view()->members.size() < 2) {
    return DataLoss(out.store_fault +
                    "; no other member has the data: restore a snapshot into a new --data-dir");
  }
  MS_RETURN_IF_ERROR(MarkStoreFaulty(env.files, out.dir.member, out.dir.store, out.store_fault));
  MS_ASSIGN_OR_RETURN(RecoveredLog log, OpenLogAtCommit(out.dir.wal, open_log));
  out.self = log.member;
  out.cluster->SetClusterId(log.cluster);
  if (out.cluster->view()->removed.contains(out.self)) {
    return RemovedFromCluster();
  }
  out.applied = log.compacted;
  out.backend = backend::NewMemoryBackend();
  MS_RETURN_IF_ERROR(out.backend->Write({}, {out.applied.index, out.applied.term}));
  MS_ASSIGN_OR_RETURN(out.store, mvcc::Store::Open(*out.backend, {}));
  out.users = std::make_unique<auth::Store>();
  MS_ASSIGN_OR_RETURN(out.lessor, LoadLessor(*out.backend, *out.store, options, env.metrics));
  out.alarms = std::make_unique<Alarms>(env.metrics);
  out.initial = {};
  out.initial.hard_state = log.hard_state;
  out.initial.compacted = log.compacted;
  out.initial.entries = std::move(log.entries);
  out.initial.applied = out.applied.index;
  out.log = std::move(log.log);
  MS_LOG(kError, "the store is faulty: this member answers nobody until it has another one")
      .Hex("local-member-id", out.self.value())
      .Str("path", out.dir.store)
      .Error(out.store_fault);
  return absl::OkStatus();
}

}  // namespace

StatusOr<BootResult> Boot(const Options& options,
                          const Environment& env,
                          const LogOpener& open_log) {
  BootResult out;
  MS_ASSIGN_OR_RETURN(out.dir, OpenDataDir(env.files, options));
  out.was_initialised = out.dir.has_log;
  out.store_fault = out.dir.fault;
  if (out.store_fault.empty()) {
    const Status status = BootFromStore(options, env, open_log, out);
    if (out.store_fault.empty()) {
      MS_RETURN_IF_ERROR(status);
    }
  }
  if (!out.store_fault.empty()) {
    BootResult again;
    again.dir = std::move(out.dir);
    again.was_initialised = out.was_initialised;
    again.store_fault = out.store_fault;
    out.store.reset();  // before the backend that it borrows
    out = std::move(again);
    MS_RETURN_IF_ERROR(BootWithoutStore(options, env, open_log, out));
  }
  MS_LOG(kInfo, out.was_initialised ? "restarting local member" : "starting local member")
      .Hex("cluster-id", out.cluster->view()->cluster_id.value())
      .Hex("local-member-id", out.self.value())
      .Unsigned("commit-index", out.initial.hard_state.commit.value());
  if (out.store_fault.empty()) {
    MS_LOG(kInfo, "kvstore restored").Num("current-rev", out.store->revision());
  }
  return out;
}

}  // namespace mainstay::server
