// What each kind of request does to the state.
#include <utility>

#include "apply/applier.h"
#include "common/coding.h"
#include "common/log.h"
#include "proto/etcdserverpb/raft_internal.pb.h"
#include "request/proposal.h"
#include "request/quota.h"
#include "storage/conf_state_json.h"
#include "wire/parse.h"

namespace mainstay::server {
namespace {

template <class Result>
Reply FromResult(ErrorOr<Result> result, int64_t revision) {
  Reply reply;
  reply.revision = revision;
  if (!result.ok()) {
    reply.error = result.error();
    return reply;
  }
  reply.revision = result->revision;
  reply.body = *std::move(result);
  return reply;
}

// "3.7" of "3.7.0".
std::string_view MajorMinor(std::string_view version) {
  const size_t second = version.find('.', version.find('.') + 1);
  return version.substr(0, second);
}

bool AtLeast36(std::string_view version) {
  // "3.6.0" and up; before 3.6 the minor is one digit below 6.
  return version.starts_with("3.") && version.size() >= 3 &&
         (version[2] >= '6' || (version.size() > 3 && version[3] != '.'));
}

}  // namespace

// The log's checksums held, so every member has these bytes and skips them. Stopping here would
// stop the whole cluster, again at every start.
Reply Applier::Malformed(const DecodedEntry& entry) {
  MS_LOG(kError, "skipped a malformed log entry")
      .Unsigned("index", last_.index.value() + 1)
      .Str("request", RequestTypeName(entry.kind));
  return {.error = Error::kInternal};
}

Error Applier::MayApply(const DecodedEntry& entry, std::span<const Operation> operations) const {
  return p_.authorizer.Check({entry.header.username, entry.header.auth_revision}, operations);
}

void Applier::ReattachLeasedKeys() {
  for (const mvcc::LeaseChange& change : lease_changes_) {
    p_.lessor.Reattach(change.key, change.from, change.to);
  }
  lease_changes_.clear();
}

// A request over the quota is still applied, because quotas may differ among members, but it is
// answered with kNoSpace. The alarm then stops later ones everywhere (etcd:
// server/etcdserver/apply/quota.go).
Reply Applier::ApplyWithQuota(const DecodedEntry& entry) {
  const bool over = RequestOverQuota(p_.options.quota_bytes(), p_.store.logical_bytes(), entry.kind,
                                     entry.request);
  Reply reply;
  switch (static_cast<RequestKind>(entry.kind)) {
    case RequestKind::kPut:
      reply = ApplyPut(entry);
      break;
    case RequestKind::kDeleteRange:
      reply = ApplyDeleteRange(entry);
      break;
    case RequestKind::kTxn:
      reply = ApplyTxn(entry);
      break;
    default:
      reply = ApplyLeaseGrant(entry);
      break;
  }
  if (over && reply.error == Error::kOk) {
    reply.error = Error::kNoSpace;
    reply.body = {};
    if (!p_.alarms.no_space()) {
      p_.raise_no_space();
    }
  }
  return reply;
}

Reply Applier::ApplyPut(const DecodedEntry& entry) {
  mvcc::PutRequest request;
  if (!mvcc::DecodePut(entry.request, &request)) {
    return Malformed(entry);
  }
  if (const Error e = MayApplyAll(entry, request); e != Error::kOk) {
    return FromResult<mvcc::PutResult>(e, p_.store.revision());
  }
  mvcc::WriteContext context = Context();
  ErrorOr<mvcc::PutResult> result = p_.store.Put(request, context);
  ReattachLeasedKeys();
  return FromResult(std::move(result), p_.store.revision());
}

Reply Applier::ApplyDeleteRange(const DecodedEntry& entry) {
  mvcc::DeleteRangeRequest request;
  if (!mvcc::DecodeDeleteRange(entry.request, &request)) {
    return Malformed(entry);
  }
  if (const Error e = MayApplyAll(entry, request); e != Error::kOk) {
    return FromResult<mvcc::DeleteResult>(e, p_.store.revision());
  }
  mvcc::WriteContext context = Context();
  ErrorOr<mvcc::DeleteResult> result = p_.store.DeleteRange(request, context);
  ReattachLeasedKeys();
  return FromResult(std::move(result), p_.store.revision());
}

Reply Applier::ApplyTxn(const DecodedEntry& entry) {
  mvcc::TxnRequest request;
  if (!mvcc::DecodeTxn(entry.request, &request)) {
    return Malformed(entry);
  }
  if (const Error e = MayApplyAll(entry, request); e != Error::kOk) {
    return FromResult<mvcc::TxnResult>(e, p_.store.revision());
  }
  mvcc::WriteContext context = Context();
  ErrorOr<mvcc::TxnResult> result = p_.store.Txn(request, context);
  ReattachLeasedKeys();
  return FromResult(std::move(result), p_.store.revision());
}

Reply Applier::ApplyCompaction(const DecodedEntry& entry, bool* later, const ApplyItem& item) {
  etcdserverpb::CompactionRequest request;
  if (!wire::Parse(entry.request, &request)) {
    return Malformed(entry);
  }
  // Who may ask for it is checked before it is proposed: members compact on their own, too.
  Reply reply;
  const MonoTime began = p_.clock.Now();
  const int64_t previous = p_.store.compact_revision();
  reply.error = p_.store.Compact(request.revision(), batch_);
  if (reply.error == Error::kOk) {
    compactions_begun_.push_back({request.revision(), previous, p_.store.View(), {}});
  }
  metrics_.index_compaction_pause_ms.Observe(Seconds(p_.clock.Now() - began) * 1000);
  if (!compacting_) {
    compaction_began_ = began;
  }
  reply.revision = p_.store.revision();
  reply.raft_term = item.entry.term.value();
  compacting_ = p_.store.compacting();
  // As in etcd, a refused compaction also waits for the running removal.
  const bool waits = request.physical() && compacting_ &&
                     (reply.error == Error::kOk || reply.error == Error::kCompacted);
  if (waits && item.waiter) {
    *later = true;
    physical_waiting_.push_back({*item.waiter, std::move(reply)});
    return {};
  }
  return reply;
}

Reply Applier::ApplyLeaseGrant(const DecodedEntry& entry) {
  etcdserverpb::LeaseGrantRequest request;
  if (!wire::Parse(entry.request, &request)) {
    return Malformed(entry);
  }
  Reply reply;
  reply.revision = p_.store.revision();
  const LeaseId id(request.id());
  if (id == LeaseId(0)) {
    reply.error = Error::kLeaseNotFound;  // as etcd
    return reply;
  }
  const ErrorOr<int64_t> ttl = p_.lessor.Grant(id, request.ttl(), p_.clock.Now(), batch_);
  if (!ttl.ok()) {
    reply.error = ttl.error();
    return reply;
  }
  reply.body = LeaseGrantResult{id, *ttl};
  return reply;
}

Reply Applier::ApplyLeaseRevoke(const DecodedEntry& entry) {
  etcdserverpb::LeaseRevokeRequest request;
  if (!wire::Parse(entry.request, &request)) {
    return Malformed(entry);
  }
  Reply reply;
  const Operation revoke{.access = Access::kWriteLease, .lease = LeaseId(request.id())};
  if (const Error e = MayApply(entry, {&revoke, 1}); e != Error::kOk) {
    reply.error = e;
    reply.revision = p_.store.revision();
    return reply;
  }
  ErrorOr<std::vector<std::string>> keys = p_.lessor.Revoke(LeaseId(request.id()), batch_);
  if (keys.ok()) {
    mvcc::WriteContext context = Context();
    p_.store.DeleteKeys(*keys, context);
    ReattachLeasedKeys();
  } else {
    reply.error = keys.error();
  }
  reply.revision = p_.store.revision();
  return reply;
}

Reply Applier::ApplyLeaseCheckpoint(const DecodedEntry& entry) {
  etcdserverpb::LeaseCheckpointRequest request;
  if (!wire::Parse(entry.request, &request)) {
    return Malformed(entry);
  }
  std::vector<lease::Checkpoint> checkpoints;
  for (const etcdserverpb::LeaseCheckpoint& checkpoint : request.checkpoints()) {
    checkpoints.push_back({LeaseId(checkpoint.id()), checkpoint.remaining_ttl()});
  }
  const bool persist = AtLeast36(p_.cluster.view()->cluster_version);
  p_.lessor.ApplyCheckpoints(checkpoints, persist, p_.clock.Now(), batch_);
  Reply reply;
  reply.revision = p_.store.revision();
  return reply;
}

Reply Applier::ApplyAlarm(const DecodedEntry& entry) {
  etcdserverpb::AlarmRequest request;
  if (!wire::Parse(entry.request, &request)) {
    return Malformed(entry);
  }
  Reply reply;
  reply.revision = p_.store.revision();
  AlarmResult result;
  const AlarmMember alarm{MemberId(request.memberid()), static_cast<AlarmType>(request.alarm())};
  switch (request.action()) {
    case etcdserverpb::AlarmRequest::GET:
      result.alarms = p_.alarms.Get(alarm.type);
      break;
    case etcdserverpb::AlarmRequest::ACTIVATE:
      if (alarm.type == AlarmType::kNone) {
        break;
      }
      if (p_.alarms.Activate(alarm, batch_)) {
        MS_LOG(kWarn, "alarm raised")
            .Str("alarm", AlarmName(alarm.type))
            .Hex("from", alarm.member.value());
      }
      result.alarms.push_back(alarm);
      break;
    case etcdserverpb::AlarmRequest::DEACTIVATE:
      if (p_.alarms.Deactivate(alarm, batch_)) {
        MS_LOG(kWarn, "alarm disarmed")
            .Str("alarm", AlarmName(alarm.type))
            .Hex("from", alarm.member.value());
        result.alarms.push_back(alarm);
        // The operator has looked into it: what members differed in until now is no news.
        forget_hash_ = forget_hash_ || alarm.type == AlarmType::kCorrupt;
      }
      break;
    default:
      break;  // etcd logs any action that a client sends, and applies it without effect
  }
  reply.body = std::move(result);
  return reply;
}

// The storage version follows in the same batch: both belong to the entry, so all members agree on
// them.
Reply Applier::ApplyClusterVersion(const DecodedEntry& entry) {
  membershippb::ClusterVersionSetRequest request;
  if (!wire::Parse(entry.request, &request)) {
    return Malformed(entry);
  }
  const std::string before = p_.cluster.view()->cluster_version;
  MS_LOG(kInfo, before.empty() ? "set initial cluster version" : "updated cluster version")
      .Hex("cluster-id", p_.cluster.view()->cluster_id.value())
      .Hex("local-member-id", p_.self.value())
      .Str("cluster-version", MajorMinor(request.ver()));
  MS_LOG(kInfo, "enabled capabilities for version")
      .Str("cluster-version", MajorMinor(request.ver()));
  if (AtLeast36(request.ver())) {
    backend::PutRow(batch_, kMetaBucket, kStorageVersionKey, request.ver());
  }
  p_.cluster.SetClusterVersion(request.ver(), batch_);
  OnClusterChanged();
  return {};
}

Reply Applier::ApplyMemberAttributes(const DecodedEntry& entry) {
  membershippb::ClusterMemberAttrSetRequest request;
  if (!wire::Parse(entry.request, &request)) {
    return Malformed(entry);
  }
  Reply reply;
  const membershippb::Attributes& attributes = request.member_attributes();
  reply.error = p_.cluster.SetAttributes(
      MemberId(request.member_id()), attributes.name(),
      {attributes.client_urls().begin(), attributes.client_urls().end()}, batch_);
  return reply;
}

Reply Applier::ApplyDowngradeInfo(const DecodedEntry& entry) {
  membershippb::DowngradeInfoSetRequest request;
  if (!wire::Parse(entry.request, &request)) {
    return Malformed(entry);
  }
  membership::DowngradeInfo info;
  info.enabled = request.enabled();
  if (request.enabled()) {
    info.target_version = request.ver();
    MS_LOG(kInfo, "The server is ready to downgrade").Str("target-version", info.target_version);
  }
  p_.cluster.SetDowngrade(std::move(info), batch_);
  Reply reply;
  reply.revision = p_.store.revision();
  return reply;
}

}  // namespace mainstay::server
