#include "shadow/follower.h"

#include <string>
#include <utility>

#include "fmt/format.h"

#include "backup/restore/catalog.h"
#include "base/common/log.h"
#include "shadow/kinship.h"

namespace mainstay::shadow {
namespace {

// The Raft indexes that a new copy leaves unused, so that the backups cannot mistake its log for a
// continuation of the old one. It exceeds the entries that the old copy can still append.
constexpr uint64_t kIndexGap = 1 << 16;

}  // namespace

bool Follower::RunOnce() {
  if (p_.clock.Now() < next_ || !p_.control.Check().ok()) {
    return false;
  }
  if (!p_.server.ready() && p_.server.store_ok()) {
    next_ = p_.clock.Now() + std::chrono::milliseconds(10);
    return false;
  }
  const int64_t copied = p_.server.View().revision();
  const auto endpoint =
      p_.etcd.Choose([&](const Observation& seen) { return p_.WhyForeign(seen, copied).empty(); });
  if (!endpoint.ok()) {
    p_.state.Report(State::Activity::kFollowing, endpoint.status());
    next_ = p_.clock.Now() + connections_.NextPause();
    return false;
  }
  connections_.Reset();
  if (const Status status = Follow(**endpoint, copied); !status.ok()) {
    p_.state.Report(State::Activity::kFollowing, status);
    p_.etcd.AvoidLast();
    memory_.followed_url.clear();
    next_ = p_.clock.Now() + memory_.pauses.NextPause();
  }
  return false;
}

Status Follower::Follow(Endpoint& endpoint, int64_t copied) {
  if (!p_.WhyForeign(endpoint.observation(), copied).empty()) {
    // A member's status is not read atomically, so look twice before ending the lineage.
    MS_RETURN_IF_ERROR(endpoint.Observe());
  }
  if (std::string why = p_.WhyForeign(endpoint.observation(), copied); !why.empty()) {
    return ReplaceIfRelated(endpoint, {Break::Kind::kOtherHistory, std::move(why)});
  }
  // A stranger's Raft log comes to fit as it grows, so only the content can show that etcd is back.
  if (std::string why = p_.state.record().other_history; !why.empty()) {
    MS_ASSIGN_OR_RETURN(const backup::Comparison found,
                        CompareWithEtcd(p_.server.View(), endpoint));
    if (found.differs || found.loses_most_keys ||
        !DescendsFromCopy(found, endpoint.observation())) {
      return ReplaceIfRelated(endpoint, {Break::Kind::kOtherHistory, std::move(why)});
    }
    MS_RETURN_IF_ERROR(RecordOtherHistory(""));
    MS_LOG(kInfo, "etcd has the shadow's data again");
  }
  if (p_.server.GetHealth().disk_full) {
    return WithAdvice(ResourceExhausted("the shadow's disk is full"), "enlarge it");
  }
  MS_RETURN_IF_ERROR(memory_.broken ? absl::OkStatus() : CheckContent(endpoint, copied));
  if (!memory_.broken) {
    MS_RETURN_IF_ERROR(RunSession(p_, endpoint, memory_));
  }
  return memory_.broken ? ReplaceIfRelated(endpoint, *memory_.broken) : absl::OkStatus();
}

Status Follower::CheckContent(Endpoint& endpoint, int64_t copied) {
  const Record record = p_.state.record();
  if (copied <= 1 || record.is_outvoted || !record.difference.empty() || !p_.server.store_ok()) {
    return absl::OkStatus();
  }
  MS_ASSIGN_OR_RETURN(int64_t compaction, endpoint.ReadCompaction(copied - 1));
  if (compaction > copied) {
    return absl::OkStatus();  // That is a gap, whose repair compares the keys.
  }
  MS_ASSIGN_OR_RETURN(const backup::Comparison found, CompareWithEtcd(p_.server.View(), endpoint));
  if (found.differing_keys == 1) {
    // The session cannot compare the last revision if etcd has compacted it meanwhile.
    MS_ASSIGN_OR_RETURN(compaction, endpoint.ReadCompaction(copied - 1));
  }
  // One wrong key beside an equal last revision is more likely damage, which the auditor judges.
  if (found.differing_keys > (compaction == copied ? 0 : 1)) {
    memory_.broken = {Break::Kind::kOtherHistory,
                      fmt::format("revision {} has other keys", copied)};
  }
  return absl::OkStatus();
}

Status Follower::ReplaceIfRelated(Endpoint& endpoint, Break cause) {
  if (cause.kind == Break::Kind::kOtherHistory) {
    p_.state.Disown();
  }
  // The snapshot is then at least as new as the position that is recorded for it.
  MS_RETURN_IF_ERROR(endpoint.Observe());
  const Record record = p_.state.record();
  const bool is_repair =
      cause.kind == Break::Kind::kDamage || (cause.kind == Break::Kind::kGap && record.is_outvoted);
  if (is_repair || p_.server.View().revision() <= 1) {
    return Replace(endpoint, cause, /*parent_revision=*/1);  // The copy has nothing to lose.
  }
  MS_ASSIGN_OR_RETURN(const backup::Comparison found, CompareWithEtcd(p_.server.View(), endpoint));
  if (cause.kind == Break::Kind::kGap) {
    if (FitsGap(found, !record.difference.empty())) {
      return Replace(endpoint, cause, record.parent_revision);
    }
    p_.state.Disown();
    cause = {Break::Kind::kOtherHistory,
             found.differs ? "the keys do not continue those of the copy"
                           : "it has compacted revisions that the shadow has missed, and too few "
                             "of the copy's keys are left"};
  }
  const bool descends = DescendsFromCopy(found, endpoint.observation());
  if ((descends && !found.loses_most_keys) || p_.state.IsAccepted()) {
    return Replace(endpoint, cause, descends ? found.shared : 0);
  }
  if (record.other_history.empty()) {
    MS_RETURN_IF_ERROR(RecordOtherHistory(cause.reason));
    MS_LOG(kError, "etcd has another history; keeping the copy")
        .Str("reason", cause.reason)
        .Num("revision", p_.server.View().revision())
        .Str("advice",
             "if etcd has lost data, restore it from the shadow's backups or its snapshot; "
             "otherwise run `mainstayctl backup accept`; see "
             "docs/shadow.md#when-etcd-loses-its-data");
    comparisons_.Reset();
  }
  p_.state.Report(State::Activity::kFollowing, absl::OkStatus());
  p_.etcd.AvoidLast();  // Another URL may lead to a restored etcd.
  memory_.broken.reset();
  memory_.followed_url.clear();
  next_ = p_.clock.Now() + comparisons_.NextPause();
  return absl::OkStatus();
}

Status Follower::RecordOtherHistory(const std::string& reason) {
  p_.state.Update([&reason](Record& record) { record.other_history = reason; });
  return p_.directory.Save(p_.state);
}

Status Follower::Replace(Endpoint& endpoint, const Break& cause, int64_t parent_revision) {
  const bool is_same_history = cause.kind != Break::Kind::kOtherHistory;
  // A damaged member may not know which Raft indexes its backups have used.
  const bool keeps_lineage = cause.kind == Break::Kind::kGap;
  const Lineage parent = parent_revision != 0 ? p_.server.lineage() : Lineage();
  const Lineage lineage = keeps_lineage ? p_.server.lineage() : NewLineage(parent, p_.random);
  const Position position = endpoint.observation().position;
  // The auditor may still find a difference during the import.
  const auto record = [&] {
    Record next = is_same_history ? p_.state.record() : Record();
    next.parent_revision = keeps_lineage ? next.parent_revision : parent_revision;
    return next;
  };
  const auto stage = [&](const std::string& snapshot) {
    const Index index(keeps_lineage ? p_.server.GetStatus().raft_index + kIndexGap : 0);
    return p_.directory.Stage(snapshot, position, lineage, index, record);
  };
  MS_RETURN_IF_ERROR(
      p_.snapshots.With(endpoint, cause.reason, endpoint.observation().size_bytes, stage));
  if (is_same_history) {
    MS_LOG(kWarn, "the shadow's history has a gap")
        .Str("reason", cause.reason)
        .Num("after-revision", p_.server.View().revision());
  } else {
    MS_LOG(kWarn, "etcd has another history; beginning a new lineage")
        .Str("reason", cause.reason)
        .Str("old-lineage", backup::LineageName(p_.server.lineage().id))
        .Str("new-lineage", backup::LineageName(lineage.id));
  }
  next_ = kNever;
  on_new_copy_();
  return absl::OkStatus();
}

}  // namespace mainstay::shadow
