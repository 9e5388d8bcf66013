#include "member/apply/migration_step.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/common/check.h"
#include "base/common/log.h"
#include "base/wire/parse.h"
#include "member/datadir/etcd_v2.h"
#include "member/state/version.h"
#include "proto/migrationpb/migration.pb.h"
#include "store/auth/password.h"
#include "store/membership/buckets.h"

namespace mainstay::server {
namespace {

using migrationpb::StepRequest;
using MigrationState = migrationpb::State;

// Upper bounds for numbers that a migration copies from the source cluster. The first applies to
// revisions and key versions, and the second to sub-revisions. They leave headroom, so that later
// increments cannot overflow.
constexpr int64_t kImportedNumberMax = int64_t{1} << 62;
constexpr int64_t kImportedSubMax = INT32_MAX;

mvcc::Record FieldsOf(const mvccpb::KeyValue& kv) {
  return {kv.key(),          kv.value(),   kv.create_revision(),
          kv.mod_revision(), kv.version(), LeaseId(kv.lease())};
}

bool IsWellFormed(const migrationpb::Change& change) {
  const mvcc::Record kv = FieldsOf(change.kv());
  if (change.revision() > kImportedNumberMax || change.sub() < 0 ||
      change.sub() > kImportedSubMax) {
    return false;
  }
  // Two kinds of change may set only the key field. One is a deletion. The other is the empty
  // key-value that `snapshot restore --bump-revision` writes to raise the revision. If any other
  // field is set, the encoded size exceeds that of a key-value with only the key.
  if (change.deleted() || kv.key.empty()) {
    return mvcc::EncodedSize(kv) == mvcc::EncodedSize(mvcc::Record{.key = kv.key});
  }
  return kv.mod_revision == change.revision() && kv.create_revision >= 1 &&
         kv.create_revision <= kv.mod_revision && kv.version >= 1 &&
         kv.version <= kImportedNumberMax;
}

// Validates and applies one request from `mainstayctl migrate`. There is one method per action.
// Each returns the reason for rejecting the request, or an empty string on success.
class MigrationStep {
 public:
  MigrationStep(const StateMachine& machine, const StepRequest& step, mvcc::WriteContext& context)
      : s_(machine), step_(step), context_(context) {}

  MigrationOutcome Run() {
    if (const std::string_view refusal = Dispatch(); !refusal.empty()) {
      return {.result = {.refusal = refusal}};
    }
    state_.set_revision(s_.store.revision());
    state_.set_compact_revision(s_.store.compact_revision());
    state_.set_auth_revision(s_.users.view()->revision);
    state_.set_auth_enabled(s_.users.enabled());
    const bool done = state_.phase() == MigrationState::DONE;
    const std::string bytes = state_.SerializeAsString();
    s_.cluster.SetMigration(bytes, !done, context_.batch);
    return {{.state = bytes}, done ? state_.source_cluster_version() : ""};
  }

 private:
  std::string_view Dispatch() {
    if (!wire::Parse(s_.cluster.view()->migration, &state_)) {
      return "the stored state of the migration does not decode";
    }
    if (step_.action() == StepRequest::AWAIT) {
      return Await();
    }
    if (!s_.cluster.migrating()) {
      return "the cluster does not wait for a migration";
    }
    if (step_.session() != state_.session()) {
      return "another mainstayctl migrate has taken over";
    }
    const bool sealed = state_.phase() == MigrationState::SEALED;
    if (step_.action() != StepRequest::UNSEAL && sealed != (step_.action() == StepRequest::OPEN)) {
      return sealed ? "the copy is sealed" : "the copy is not sealed";
    }
    // Check that the step carries the secret key of the current session (one run of `mainstayctl
    // migrate`). This keeps other clients from changing the copied data. Three actions need no key:
    //   - BEGIN and UNSEAL start a new session with a new key.
    //   - OPEN only makes the cluster writable, and may come from a later run of the command.
    const bool needs_key = step_.action() != StepRequest::BEGIN &&
                           step_.action() != StepRequest::UNSEAL &&
                           step_.action() != StepRequest::OPEN;
    if (needs_key && SessionKeyHash() != state_.session_key_hash()) {
      return "the session belongs to another mainstayctl migrate";
    }
    switch (step_.action()) {
      case StepRequest::BEGIN:
      case StepRequest::UNSEAL:
        return Begin();
      case StepRequest::USERS:
        return ReplaceUsers();
      case StepRequest::CHANGES:
        return AppendChanges();
      case StepRequest::LEASES:
        return SetLeases();
      case StepRequest::SEAL:
        return Seal();
      case StepRequest::OPEN:
        return Open();
      default:
        return "the action is unknown";
    }
  }

  std::string SessionKeyHash() const {
    return step_.session_key().empty() ? "" : auth::Fingerprint(step_.session_key());
  }

  std::string_view Await() {
    if (state_.phase() != MigrationState::NONE || s_.store.revision() != 1 ||
        s_.store.compact_revision() >= 0 || s_.lessor.size() != 0 ||
        s_.users.view()->revision > 1) {
      return "the cluster is not new";
    }
    state_.set_phase(MigrationState::COPYING);
    state_.set_tag(step_.tag());
    s_.lessor.Demote();
    return {};
  }

  std::string_view Begin() {
    if (state_.session() != 0 && step_.source_cluster_id() != state_.source_cluster_id()) {
      return "the cluster holds a copy of another source";
    }
    if (state_.session() == UINT32_MAX) {
      return "there were too many sessions";
    }
    state_.set_session(state_.session() + 1);
    state_.set_session_key_hash(SessionKeyHash());
    state_.set_source_cluster_id(step_.source_cluster_id());
    state_.set_phase(std::min(state_.phase(), MigrationState::FOLLOWING));
    // Drop the leases that earlier runs of `mainstayctl migrate` imported. All members must drop
    // them in the same order, because members compare checksums of their writes. Leases() sorts by
    // expiry time and then by ID. No lease has an expiry time during a migration, so the order is
    // the same everywhere.
    for (const LeaseId id : s_.lessor.Leases()) {
      DropLease(id);
    }
    MS_LOG(kInfo, "starting a migration session")
        .Hex("source-cluster-id", state_.source_cluster_id())
        .Unsigned("session", state_.session())
        .Num("revision", state_.revision());
    return {};
  }

  std::string_view ReplaceUsers() {
    const std::optional<Version> version = ParseServerVersion(step_.source_cluster_version());
    if (version > ParseServerVersion(kServerVersion)) {
      return "the source runs a newer version of etcd than this member knows";
    }
    auth::View next;
    for (const std::string_view bucket : auth::kBuckets) {
      for (const migrationpb::AuthRow& row : step_.auth_rows()) {
        if (row.bucket() == bucket &&
            (row.name().empty() || !auth::LoadEntry(bucket, row.name(), row.value(), &next).ok())) {
          return "a user or role is malformed";
        }
      }
    }
    if (next.enabled && (next.revision == 0 || next.MayManage(auth::kRoot) != Error::kOk)) {
      return "authentication is on, but there is no root user";
    }
    state_.set_source_cluster_version(std::max(version.value_or(kEtcd35), kEtcd35).Full());
    s_.users.Replace(std::move(next), context_.batch);
    s_.logins.Clear();
    std::string quotas;
    for (const migrationpb::AuthRow& row : step_.auth_rows()) {
      if (row.bucket() == membership::kClusterBucket && row.name() == membership::kQuotaTableKey) {
        quotas = row.value();
      }
    }
    s_.cluster.SetQuotaTable(std::move(quotas), context_.batch);
    return {};
  }

  std::string_view AppendChanges() {
    Revision next{s_.store.revision(), state_.next_sub()};
    for (const migrationpb::Change& change : step_.changes()) {
      if (!IsWellFormed(change)) {
        return "a change is malformed";
      }
      if (Revision{change.revision(), change.sub()} < next ||
          change.revision() <= s_.store.compact_revision()) {
        return "a change is out of order";
      }
      next = {change.revision(), change.sub() + 1};
    }
    if (step_.compact_revision() > kImportedNumberMax) {
      return "the compacted revision is out of range";
    }
    for (const migrationpb::Change& change : step_.changes()) {
      s_.store.Import({change.revision(), change.sub()}, change.deleted(), FieldsOf(change.kv()),
                      context_);
    }
    if (step_.has_compact_revision() && step_.compact_revision() > s_.store.compact_revision()) {
      s_.store.SkipTo(step_.compact_revision());
      MS_CHECK(s_.store.Compact(step_.compact_revision(), context_.batch) == Error::kOk);
    }
    state_.set_next_sub(next.sub);
    state_.set_phase(step_.whole() ? MigrationState::FOLLOWING : MigrationState::COPYING);
    return {};
  }

  // Removes a lease that was copied from the source cluster, but keeps the lease's keys. If the
  // source cluster has deleted those keys, the migration copies the deletions separately.
  void DropLease(LeaseId id) {
    if (s_.lessor.Exists(id)) {
      MS_CHECK(s_.lessor.Revoke(id, context_.batch).ok());
    }
  }

  std::string_view SetLeases() {
    for (const leasepb::Lease& lease : step_.leases()) {
      if (lease.id() == 0 || lease.ttl() < 0 || lease.ttl() > lease::kTtlMaxSeconds) {
        return "a lease is malformed";
      }
    }
    for (const leasepb::Lease& lease : step_.leases()) {
      DropLease(LeaseId(lease.id()));
      if (lease.ttl() > 0) {
        MS_CHECK(s_.lessor.Grant(LeaseId(lease.id()), lease.ttl(), {}, context_.batch).ok());
      }
    }
    return {};
  }

  std::string_view Seal() {
    if (state_.phase() != MigrationState::FOLLOWING || step_.revision() != s_.store.revision()) {
      return "the copy is not at the revision of the source";
    }
    if (s_.alarms.corrupt() || s_.alarms.no_space()) {
      return "the new cluster has an alarm";
    }
    state_.set_phase(MigrationState::SEALED);
    return {};
  }

  std::string_view Open() {
    // Attach all keys to their leases now, because a key may have been imported before its lease.
    s_.store.ForEachLeasedKey(
        [this](std::string_view key, LeaseId id) { s_.lessor.LoadAttachment(key, id); });
    state_.set_phase(MigrationState::DONE);
    MS_LOG(kInfo, "the migration is complete").Num("revision", state_.revision());
    return {};
  }

  const StateMachine& s_;
  const StepRequest& step_;
  mvcc::WriteContext& context_;
  MigrationState state_;
};

}  // namespace

MigrationOutcome ApplyMigrationStep(const StateMachine& state,
                                    const migrationpb::StepRequest& step,
                                    mvcc::WriteContext& context) {
  return MigrationStep(state, step, context).Run();
}

}  // namespace mainstay::server
