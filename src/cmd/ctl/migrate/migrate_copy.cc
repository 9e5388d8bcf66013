#include "cmd/ctl/migrate/migrate_copy.h"

#include <unistd.h>

#include <algorithm>
#include <functional>
#include <optional>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/newer_etcd.h"
#include "base/common/semver.h"
#include "base/common/sha256.h"
#include "cmd/cli/command.h"
#include "store/membership/buckets.h"
#include "store/snapshot/bolt_reader.h"
#include "store/snapshot/buckets.h"

namespace mainstay::cli {
namespace {

using migrationpb::StepRequest;

// A batch of changes is sent to the new cluster once it reaches this size. One large put can make a
// batch exceed this size by up to --max-request-bytes. The new cluster accepts such a batch,
// because its limit for migration requests is --max-request-bytes plus 512 KiB.
constexpr size_t kStepBytes = 256 << 10;
// Estimated protobuf overhead (tag and length) of each change in a batch.
constexpr size_t kChangeFrameBytes = 4;
constexpr int kStepLeasesMax = 256;
constexpr size_t kWatchResponsesMax = 256;
constexpr int64_t kListedKeysMax = 1000;
constexpr std::chrono::nanoseconds kNoWait(1);

// Parses a key of etcd's "key" bucket into `change`. The key is an 8-byte main revision, '_', and
// an 8-byte sub-revision, followed by 't' for a tombstone.
Status ReadRevisionKey(std::string_view key, migrationpb::Change* change) {
  constexpr size_t kBytes = 17;
  if (key.size() < kBytes || key[8] != '_' || (key.size() > kBytes && key.substr(kBytes) != "t")) {
    return DataLoss("the source's snapshot has a malformed revision");
  }
  change->set_revision(static_cast<int64_t>(LoadBE64(key.data())));
  change->set_sub(static_cast<int64_t>(LoadBE64(key.data() + 9)));
  change->set_deleted(key.size() > kBytes);
  return absl::OkStatus();
}

// Calls `visit` for each entry of the snapshot `file`, except those in the bucket `skipped`.
Status WalkSnapshot(const File& file,
                    const snapshot::BoltReader::PairVisitor& visit,
                    std::optional<std::string_view> skipped) {
  MS_ASSIGN_OR_RETURN(snapshot::BoltReader reader, snapshot::BoltReader::Open(file));
  return reader.Walk([](std::string_view) { return absl::OkStatus(); }, visit, skipped);
}

Status ForEachChange(const File& file, const std::function<Status(migrationpb::Change&)>& visit) {
  const auto on_entry = [&](std::string_view bucket, std::string_view key, std::string_view value) {
    if (bucket != "key") {
      return absl::OkStatus();
    }
    migrationpb::Change change;
    MS_RETURN_IF_ERROR(ReadRevisionKey(key, &change));
    if (!change.mutable_kv()->ParseFromArray(value.data(), static_cast<int>(value.size()))) {
      return DataLoss(fmt::format("the source's key-value at revision {} cannot be decoded",
                                  change.revision()));
    }
    return visit(change);
  };
  return WalkSnapshot(file, on_entry, std::nullopt);
}

// Reads the metadata of an etcd snapshot, which is every bbolt bucket except "key". Adds the users,
// roles, prefix quotas and cluster version to the request `users`. Returns the snapshot's compaction
// revision, or -1 if there was no compaction.
StatusOr<int64_t> ReadSideBuckets(const File& file, StepRequest* users) {
  int64_t compacted = -1;
  const auto on_entry = [&](std::string_view bucket, std::string_view key, std::string_view value) {
    if (!snapshot::IsBucket(bucket)) {
      return FailedPrecondition(
          fmt::format("the source's bucket \"{}\" is unknown and would be lost", bucket));
    }
    if (bucket.starts_with("auth") ||
        (bucket == membership::kClusterBucket && key == membership::kQuotaTableKey)) {
      migrationpb::AuthRow& to = *users->add_auth_rows();
      to.set_bucket(std::string(bucket));
      to.set_name(std::string(key));
      to.set_value(std::string(value));
    } else if (bucket == membership::kClusterBucket && key == membership::kClusterVersionKey) {
      users->set_source_cluster_version(std::string(value));
    } else if (bucket == "meta" && (key == "scheduledCompactRev" || key == "finishedCompactRev")) {
      migrationpb::Change at;
      MS_RETURN_IF_ERROR(ReadRevisionKey(value, &at));
      compacted = std::max(compacted, at.revision());
    }
    return absl::OkStatus();
  };
  MS_RETURN_IF_ERROR(WalkSnapshot(file, on_entry, "key"));
  return compacted;
}

// Adds `field` to the hash with a length prefix, so that different sequences of fields never
// produce the same input.
void AddField(RunningSha256& sha, std::string_view field) {
  sha.Add(fmt::format("{}:", field.size()));
  sha.Add(field);
}

// Returns the SHA-256 of the key-value history in a snapshot. Key versions that a compaction has
// made obsolete are left out. One snapshot may still contain such versions while another has
// already dropped them, and both must have the same hash.
StatusOr<std::string> HashHistory(const File& file) {
  StepRequest unused;
  MS_ASSIGN_OR_RETURN(const int64_t compacted, ReadSideBuckets(file, &unused));
  RunningSha256 sha;
  AddField(sha, std::to_string(std::max<int64_t>(compacted, 0)));
  std::map<std::string, std::string> live_when_compacted;
  MS_RETURN_IF_ERROR(ForEachChange(file, [&](migrationpb::Change& change) {
    if (change.revision() > compacted) {
      AddField(sha, change.SerializeAsString());
    } else if (change.deleted() || change.kv().key().empty()) {
      live_when_compacted.erase(change.kv().key());
    } else {
      live_when_compacted[change.kv().key()] = Sha256Of(change.SerializeAsString());
    }
    return absl::OkStatus();
  }));
  for (const auto& [key, digest] : live_when_compacted) {
    AddField(sha, digest);
  }
  return sha.Digest();
}

}  // namespace

StatusOr<SnapshotContent> FetchContent(MigrationSource& source,
                                       const client::Options& member,
                                       const CallBudget& budget,
                                       const std::string& spool_dir) {
  MS_ASSIGN_OR_RETURN(const auto connection, client::Client::Create(member, budget.each));
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, source.Snapshot(*connection, spool_dir));
  SnapshotContent content;
  MS_ASSIGN_OR_RETURN(content.history, HashHistory(*file));
  RunningSha256 users;
  const auto on_entry = [&](std::string_view bucket, std::string_view, std::string_view value) {
    if (bucket == "authUsers" || bucket == "authRoles") {
      AddField(users, bucket);
      AddField(users, value);
    } else if (bucket == "lease") {
      leasepb::Lease lease;
      if (!lease.ParseFromArray(value.data(), static_cast<int>(value.size()))) {
        return DataLoss("a lease in the snapshot of " + member.endpoints.front() +
                        " does not decode");
      }
      content.lease_ttls[lease.id()] = lease.ttl();
    }
    return absl::OkStatus();
  };
  MS_RETURN_IF_ERROR(WalkSnapshot(*file, on_entry, "key"));
  content.users = users.Digest();
  return content;
}

void MigrationDisplay::Progress(std::string_view text) {
  const MonoTime now = SystemClock().Now();
  if (now < next_) {
    return;
  }
  drawn_ = ::isatty(STDERR_FILENO) == 1;
  next_ = now + std::chrono::milliseconds(drawn_ ? 100 : 5000);
  Err(drawn_ ? fmt::format("\r{}\x1b[K", text) : fmt::format("{}\n", text));
}

void MigrationDisplay::Clear() {
  if (std::exchange(drawn_, false)) {
    Err("\r\x1b[K");
  }
}

void MigrationDisplay::PrintLine(std::string_view text) {
  Clear();
  Out(fmt::format("{}\n", text));
}

Status ClusterCopy::Send(StepRequest::Action action, StepRequest step) {
  step.set_action(action);
  step.set_session(state_.session());
  step.set_session_key(p_.session_key);
  MS_ASSIGN_OR_RETURN(state_, p_.target.Step(step, p_.budget.Next()));
  return absl::OkStatus();
}

Status ClusterCopy::Append(migrationpb::Change change) {
  if (batch_bytes_ >= kStepBytes) {
    // The batch is full, so send it. The argument tells the new cluster whether it will then equal
    // the source at some revision. That is true if the initial snapshot has been copied
    // (`following_`), and the batch does not end in the middle of a revision.
    MS_RETURN_IF_ERROR(Flush(following_ && change.sub() == 0));
  }
  batch_bytes_ += change.ByteSizeLong() + kChangeFrameBytes;
  *batch_.add_changes() = std::move(change);
  return absl::OkStatus();
}

Status ClusterCopy::Flush(bool whole) {
  batch_.set_whole(whole);
  batch_bytes_ = 0;
  return Send(StepRequest::CHANGES, std::exchange(batch_, {}));
}

Status ClusterCopy::CompactAt(int64_t revision) {
  batch_.set_compact_revision(revision);
  return Flush(/*whole=*/true);
}

Status ClusterCopy::Start(bool trusted) {
  MS_ASSIGN_OR_RETURN(const int64_t head, p_.source.Head());
  if (head < state_.revision()) {
    return FailedPrecondition(
        fmt::format("the source is at revision {}, behind its copy at {}; begin again with an "
                    "empty new cluster",
                    head, state_.revision()));
  }
  MS_ASSIGN_OR_RETURN(const int64_t compacted,
                      p_.source.CompactRevision(state_.compact_revision()));
  MS_ASSIGN_OR_RETURN(const bool same_users,
                      p_.source.HasAuthState(state_.auth_revision(), state_.auth_enabled()));
  const bool resumes = trusted && state_.phase() == migrationpb::State::FOLLOWING &&
                       compacted <= state_.revision() && same_users;
  // Start the watch before downloading the snapshot. Otherwise a compaction during the download
  // could remove the revision at which the watch must start.
  //
  // The watch starts one revision early, at a revision that we do not need from it. If a compaction
  // hits exactly a watch's start revision, old etcd versions silently drop that revision's delete
  // events. With the early start, a compaction of a needed revision causes an error instead.
  watch_ = p_.source.client().StartWatch({.key = std::string(1, '\0'),
                                          .range_end = std::string(1, '\0'),
                                          .start_revision = resumes ? state_.revision() : head,
                                          .pending_max = kWatchResponsesMax});
  if (!resumes) {
    p_.display.PrintLine(fmt::format("copying a snapshot of cluster {:x} (etcd {})",
                                     p_.source.cluster_id(), p_.source.version()));
    const bool has_keys =
        state_.revision() > 1 || state_.next_sub() > 0 || state_.compact_revision() >= 0;
    MS_RETURN_IF_ERROR(CopySnapshotAndVerify(head, /*verify=*/has_keys && !trusted));
  }
  following_ = true;
  p_.display.PrintLine(fmt::format("following from revision {}", state_.revision()));
  return absl::OkStatus();
}

Status ClusterCopy::CopySnapshotAndVerify(int64_t head, bool verify) {
  MS_ASSIGN_OR_RETURN(std::unique_ptr<File> file,
                      p_.source.Snapshot(p_.source.client(), p_.spool_dir));
  MS_RETURN_IF_ERROR(CopySnapshot(*file, head));
  if (!verify) {
    return absl::OkStatus();
  }
  p_.display.PrintLine("verifying the keys that the new cluster held before this run");
  MS_ASSIGN_OR_RETURN(const std::string expected, HashHistory(*file));
  file.reset();  // Free the disk space before downloading the new cluster's snapshot.
  MS_ASSIGN_OR_RETURN(const SnapshotContent found,
                      FetchContent(p_.source, p_.target_options, p_.budget, p_.spool_dir));
  if (found.history != expected) {
    return DataLoss(fmt::format(
        "the hashes differ at revision {}: the new cluster holds keys that did not come from this "
        "source; check who can connect to its migration URLs, and begin again with an empty new "
        "cluster",
        state_.revision()));
  }
  return absl::OkStatus();
}

Status ClusterCopy::CopySnapshot(const File& file, int64_t head) {
  // Copy the users and the authentication setting before the keys. Until then, the new cluster has
  // no authentication, and anyone who can connect could read the copied keys.
  StepRequest users;
  users.set_source_cluster_version(p_.source.version());
  MS_ASSIGN_OR_RETURN(const int64_t compacted, ReadSideBuckets(file, &users));
  if (ParseServerVersion(users.source_cluster_version()) > ParseServerVersion(kEtcdVersion)) {
    return FailedPrecondition(fmt::format("the source's cluster version {} is not supported; {}",
                                          users.source_cluster_version(), kNewerEtcdAdvice));
  }
  MS_RETURN_IF_ERROR(Send(StepRequest::USERS, std::move(users)));
  MS_RETURN_IF_ERROR(p_.target.Login(p_.budget.Next()));

  const auto copy_if_new = [&](migrationpb::Change& change) {
    if (change.revision() <= state_.compact_revision() ||
        std::pair(change.revision(), change.sub()) <
            std::pair(state_.revision(), state_.next_sub())) {
      return absl::OkStatus();
    }
    if (batch_bytes_ >= kStepBytes) {
      p_.display.Progress(fmt::format("copying: revision {} of {}", change.revision(), head));
    }
    return Append(std::move(change));
  };
  // An earlier attempt may have copied keys that the source has since deleted. If the source has
  // also compacted their tombstones away, the snapshot does not show these deletions. So delete
  // those keys explicitly, at the lowest revision that the new cluster can still write (`open`).
  // The compaction at the end of this function removes the new tombstones.
  const int64_t open = std::max(state_.revision(), state_.compact_revision() + 1);
  if (state_.revision() > 1 && open <= compacted) {
    std::set<std::string> live;
    MS_RETURN_IF_ERROR(ForEachChange(file, [&](migrationpb::Change& change) {
      if (change.revision() <= compacted && change.deleted()) {
        live.erase(change.kv().key());
      } else if (change.revision() <= compacted) {
        live.insert(change.kv().key());
      }
      return change.revision() <= open ? copy_if_new(change) : absl::OkStatus();
    }));
    MS_RETURN_IF_ERROR(DeleteAllBut(live, open));
  }
  MS_RETURN_IF_ERROR(ForEachChange(file, copy_if_new));
  return CompactAt(compacted);
}

Status ClusterCopy::DeleteAllBut(const std::set<std::string>& live, int64_t revision) {
  MS_RETURN_IF_ERROR(Flush(/*whole=*/false));
  int64_t sub = state_.revision() == revision ? state_.next_sub() : 0;
  etcdserverpb::RangeRequest request;
  request.set_key(std::string(1, '\0'));
  request.set_range_end(std::string(1, '\0'));
  request.set_keys_only(true);
  request.set_limit(kListedKeysMax);
  while (true) {
    MS_ASSIGN_OR_RETURN(const etcdserverpb::RangeResponse page,
                        p_.target.Range(request, p_.budget.Next()));
    if (page.kvs().empty()) {
      return Flush(/*whole=*/false);
    }
    for (const mvccpb::KeyValue& kv : page.kvs()) {
      if (!live.contains(kv.key())) {
        migrationpb::Change change;
        change.set_revision(revision);
        change.set_sub(sub++);
        change.set_deleted(true);
        change.mutable_kv()->set_key(kv.key());
        MS_RETURN_IF_ERROR(Append(std::move(change)));
      }
    }
    request.set_key(page.kvs().rbegin()->key() + '\0');
  }
}

// Adds the events of one watch response to `batch_`, the changes that will be sent to the new
// cluster next. A response always contains complete revisions, so an event's position within its
// revision is its sub-revision.
Status ClusterCopy::AppendEvents(client::WatchResult& result) {
  if (result.canceled) {
    return Annotate(absl::StatusCode::kAborted, result.status, "the source ended the watch: ");
  }
  const int64_t copied =
      batch_.changes().empty() ? state_.revision() : batch_.changes().rbegin()->revision();
  int64_t revision = copied;
  int64_t sub = 0;
  for (mvccpb::Event& event : result.events) {
    const int64_t at = event.kv().mod_revision();
    if (at <= copied) {
      continue;
    }
    if (at != revision && at != revision + 1) {
      return absl::AbortedError(
          fmt::format("the source's watch skipped revision {}", revision + 1));
    }
    sub = std::exchange(revision, at) == at ? sub + 1 : 0;
    if (const auto witness = witnesses_.extract(event.kv().key());
        witness && leases_.contains(witness.mapped())) {
      leases_[witness.mapped()] = LeaseProof::kNone;
    }
    if (const auto lease = leases_.find(event.kv().lease());
        lease != leases_.end() && lease->second == LeaseProof::kHasNoKeys) {
      lease->second = LeaseProof::kNone;
    }
    migrationpb::Change change;
    change.set_revision(at);
    change.set_sub(sub);
    change.set_deleted(event.type() == mvccpb::Event::DELETE);
    change.mutable_kv()->Swap(event.mutable_kv());
    if (change.deleted()) {
      change.mutable_kv()->clear_mod_revision();
    }
    MS_RETURN_IF_ERROR(Append(std::move(change)));
  }
  return absl::OkStatus();
}

Status ClusterCopy::CopyEvents(std::chrono::nanoseconds wait) {
  for (size_t i = 0; i < kWatchResponsesMax; ++i) {
    std::optional<client::WatchResult> result = watch_->Next(i == 0 ? wait : kNoWait);
    if (!result) {
      break;
    }
    MS_RETURN_IF_ERROR(AppendEvents(*result));
  }
  return batch_.changes().empty() ? absl::OkStatus() : Flush(/*whole=*/true);
}

Status ClusterCopy::CatchUpTo(int64_t revision) {
  while (true) {
    const int64_t before = state_.revision();
    // Print no progress during the final phase of the migration (`budget.end` is set). The source
    // cluster rejects client writes in that phase, and a stalled terminal would prolong the outage.
    if (p_.budget.end == kNever) {
      p_.display.Progress(fmt::format("following: revision {}, lag {} revisions", before,
                                      std::max<int64_t>(revision - before, 0)));
    }
    if (before >= revision) {
      return absl::OkStatus();
    }
    const std::chrono::nanoseconds wait = *p_.budget.Next().timeout;
    const MonoTime end = SystemClock().Now() + wait;
    MS_RETURN_IF_ERROR(CopyEvents(wait));
    if (state_.revision() == before && (SystemClock().Now() >= end || watch_->done())) {
      return absl::AbortedError(
          fmt::format("the source's watch is stalled at revision {}", before));
    }
  }
}

Status ClusterCopy::CatchUp() {
  MS_ASSIGN_OR_RETURN(const int64_t head, p_.source.Head());
  return CatchUpTo(head);
}

// Returns the granted TTL of lease `id` on the source cluster, or 0 if the lease no longer exists.
//
// The lease could later be revoked and granted again with another TTL. To notice that, this
// function records one of the lease's keys in witnesses_. A revocation deletes the key, and the
// deletion shows up in our watch.
StatusOr<int64_t> ClusterCopy::ReadLeaseTtl(int64_t id) {
  // Request the lease's keys too, so that we can detect a later revocation by the deletion of a
  // key. Skip the keys in the final phase of the migration (`budget.end` is set). The source
  // rejects all writes then, including revocations, and a long key list would prolong that outage.
  const bool with_keys = p_.budget.end == kNever;
  MS_ASSIGN_OR_RETURN(const auto found,
                      p_.source.client().LeaseTimeToLive(id, with_keys, p_.budget.Next()));
  if (found.keys().empty()) {
    leases_[id] = found.grantedttl() > 0 ? LeaseProof::kHasNoKeys : LeaseProof::kNone;
  } else if (witnesses_.try_emplace(found.keys(0), id).second) {
    leases_[id] = LeaseProof::kWitness;
  }
  return found.grantedttl();
}

// Sends the new cluster the TTL of each lease that is new or may have changed, and a TTL of 0 for
// each lease that no longer exists on the source.
Status ClusterCopy::SyncLeases() {
  MS_ASSIGN_OR_RETURN(const etcdserverpb::LeaseLeasesResponse list,
                      p_.source.client().LeaseList(p_.budget.Next()));
  std::set<int64_t> listed;
  for (const etcdserverpb::LeaseStatus& lease : list.leases()) {
    listed.insert(lease.id());
    leases_.try_emplace(lease.id(), LeaseProof::kNone);
  }
  const MonoTime now = SystemClock().Now();
  // Limit the time for rereading the TTLs of leases without keys. Such a lease can be revoked and
  // granted again with another TTL, and no watch event would show it. These leases are therefore
  // reread in the final phase, when the source rejects writes (`budget.end` is set). That may take
  // a third of the remaining time. In earlier phases they get no time.
  const MonoTime spare_until = p_.budget.end == kNever ? now : now + (p_.budget.end - now) / 3;
  leases_unchecked_ = 0;
  StepRequest step;
  for (const auto& [id, proof] : leases_) {
    const bool skipped = proof == LeaseProof::kHasNoKeys && SystemClock().Now() >= spare_until;
    if (listed.contains(id) && (skipped || proof == LeaseProof::kWitness)) {
      leases_unchecked_ += skipped ? 1 : 0;
      continue;
    }
    leasepb::Lease& lease = *step.add_leases();
    lease.set_id(id);
    if (listed.contains(id)) {
      MS_ASSIGN_OR_RETURN(const int64_t ttl, ReadLeaseTtl(id));
      lease.set_ttl(ttl);
    }
    if (step.leases_size() == kStepLeasesMax) {
      MS_RETURN_IF_ERROR(Send(StepRequest::LEASES, std::exchange(step, {})));
      MS_RETURN_IF_ERROR(CopyEvents(kNoWait));
    }
  }
  std::erase_if(leases_, [&](const auto& lease) { return !listed.contains(lease.first); });
  // Send the request even if it contains no leases, to detect a competing `migrate` command. If
  // such a command has taken over, the new cluster rejects our request. While the source is idle,
  // we would otherwise send nothing and never notice.
  return Send(StepRequest::LEASES, std::move(step));
}

Status ClusterCopy::SyncAll() {
  MS_ASSIGN_OR_RETURN(const int64_t compacted,
                      p_.source.CompactRevision(state_.compact_revision()));
  MS_RETURN_IF_ERROR(CatchUp());
  if (compacted > state_.compact_revision()) {
    MS_RETURN_IF_ERROR(CompactAt(compacted));
  }
  MS_RETURN_IF_ERROR(SyncLeases());
  MS_ASSIGN_OR_RETURN(const bool same_users,
                      p_.source.HasAuthState(state_.auth_revision(), state_.auth_enabled()));
  return same_users ? absl::OkStatus()
                    : absl::AbortedError("users or roles have changed at the source");
}

}  // namespace mainstay::cli
