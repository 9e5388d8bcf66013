#include "member/replication/proposer.h"

#include <memory>
#include <utility>

#include "absl/container/inlined_vector.h"

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/limits.h"
#include "base/common/log.h"
#include "base/common/utf8.h"
#include "base/wire/parse.h"
#include "member/context/peer_features.h"
#include "member/request/alarms.h"
#include "member/request/entry_codec.h"
#include "member/request/etcd_limits.h"
#include "member/request/quota.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "raft/codec.h"

namespace mainstay::member {
namespace {

constexpr std::chrono::nanoseconds kAlarmAgain = std::chrono::seconds(1);

// Returns the client's request inside the Raft entry of `write`.
std::string_view RequestOf(const PendingProposal& write) {
  for (WireReader reader(write.data.view()); reader.Next();) {
    if (reader.field() == write.waiter.kind) {
      return reader.bytes();
    }
  }
  return {};
}

}  // namespace

Error Proposer::CheckQuota(RequestKind kind, std::string_view request) {
  if (!space_.quota_raises_alarm() ||
      !RequestOverQuota(c_.options.quota_bytes(), c_.shared.store_used_bytes.load(),
                        static_cast<uint32_t>(kind), request)) {
    return Error::kOk;
  }
  RaiseNoSpace();
  return Error::kNoSpace;
}

void Proposer::RaiseNoSpace() {
  if (alarms_.Has({c_.self, AlarmType::kNoSpace})) {
    return;
  }
  const int64_t now = c_.clock.Now().count();
  int64_t last = alarm_raised_ns_.load();
  if (last >= 0 && now - last < kAlarmAgain.count()) {
    return;
  }
  if (!alarm_raised_ns_.compare_exchange_strong(last, now)) {
    return;
  }
  MS_LOG(kWarn, "alarm raised: the store is over its quota")
      .Hex("local-member-id", c_.self.value())
      .Num("quota-size-bytes", c_.options.quota_bytes())
      .Num("store-used-bytes", c_.shared.store_used_bytes.load());
  // Ignore the result of this proposal. If the proposal fails, the next request that exceeds the
  // quota proposes the alarm again.
  ProposeOwn(RequestKind::kAlarm,
             EncodeAlarmRequest({c_.self, AlarmType::kNoSpace}, /*active=*/true), Term(0), {});
}

Error Proposer::Serving() const {
  if (!c_.shared.accepting.load(std::memory_order_acquire)) {
    return Error::kStopped;
  }
  return c_.shared.repair.store_ok() ? Error::kOk : Error::kStoreFault;
}

Error Proposer::Admit(const Proposal& proposal) {
  if (const Error error = Serving(); error != Error::kOk) {
    return error;
  }
  return CheckQuota(proposal.kind, proposal.request.view());
}

void Proposer::ProposeQuotaChange(std::shared_ptr<const QuotaTable> base, Proposal proposal) {
  constexpr std::chrono::seconds kPeerTimeout{1};
  auto decide = [this, table = std::move(base),
                 change = std::move(proposal)](const MemberResponses& peers) mutable {
    for (const MemberResponse& peer : peers) {
      if (QuotaVersionIn(peer) > table->version) {
        return change.responder.Send(Error::kCanceled);
      }
      // A proxy that blocks the route must not block all changes.
      const bool should_respond =
          c_.peers.ActiveSince(peer.member) != kNever && peer.status() / 100 != 4;
      if (peer.support() == Support::kUnknown && should_respond) {
        return change.responder.Send(
            {.error = Error::kUnhealthy,
             .body =
                 ErrorDetail{"member " + HexId(peer.member.value()) +
                             " does not report its quotas; try again when it is back or removed"}});
      }
    }
    ErrorOr<PendingProposal> prepared = Prepare(change, c_.clock.Now());
    prepared.ok() ? SubmitOwn(*std::move(prepared)) : change.responder.Send(prepared.error());
  };
  FanOut(c_.peers, c_.Others(), CallOf(transport::kFeaturesRoute), kPeerTimeout, std::move(decide));
}

ErrorOr<PendingProposal> Proposer::Prepare(Proposal& proposal, MonoTime now) {
  // Reject a user name that is not valid UTF-8. No such user can exist. The name must also stay out
  // of the Raft log, because an etcd member would crash when applying the entry.
  if (!ValidUtf8(proposal.info.username)) {
    return Error::kPermissionDenied;
  }
  if (const Error error = CheckEtcdLimits(proposal.kind, proposal.request.view());
      error != Error::kOk) {
    return error;
  }
  if (proposal.kind == RequestKind::kLeaseGrant) {
    etcdserverpb::LeaseGrantRequest grant;
    MS_CHECK(wire::Parse(proposal.request.view(), &grant));
    if (grant.id() == 0) {
      grant.set_id(ids_.NextLease().value());
      proposal.request = wire::Serialize(grant);
    }
  }
  PendingProposal out;
  out.work_bytes = proposal.work_bytes;
  if (proposal.growth_bytes_max != 0) {
    out.store_bytes_max = c_.shared.store_used_bytes.load() + proposal.growth_bytes_max;
  }
  out.waiter.id = ids_.Next();
  out.waiter.kind = static_cast<uint32_t>(proposal.kind);
  out.waiter.started = now;
  out.waiter.deadline = now + c_.options.request_timeout();
  EntryHeader header;
  header.id = out.waiter.id;
  header.username = proposal.info.username;
  header.auth_revision = proposal.info.auth_revision;
  // Enforce --max-request-bytes before Mainstay's extra header fields are added, so that the limit
  // admits the same requests as in etcd. The quota table is exempt, because it has limits of its
  // own.
  if (EncodedEntrySize(header, out.waiter.kind, proposal.request.view()) >
          c_.options.max_request_bytes &&
      proposal.kind != kQuotaRequestKind) {
    return Error::kRequestTooLarge;
  }
  header.client_address = proposal.info.client_address;
  header.certificate_name = proposal.info.certificate_name;
  header.wall_time_ns = c_.clock.WallNow().count();
  header.proposer = c_.self.value();
  out.data = EncodeEntry(header, out.waiter.kind, proposal.request.view());
  out.waiter.responder = std::move(proposal.responder);
  return out;
}

bool Proposer::Examine(const Proposal& proposal, PendingProposal& write, MonoTime now) {
  Admission admission =
      examiner_.Examine(proposal.kind, RequestOf(write), proposal.info.username, now, &write.claim);
  if (admission.error != Error::kOk) {
    write.waiter.responder.Send(
        {.error = admission.error, .body = ErrorDetail{std::move(admission.detail)}});
  }
  write.waiter.space_hold = std::move(admission.hold);
  return admission.error == Error::kOk;
}

void Proposer::Propose(std::span<Proposal> batch) {
  const MonoTime now = c_.clock.Now();
  absl::InlinedVector<PendingProposal, 8> ready;
  for (Proposal& proposal : batch) {
    if (const Error refusal = Admit(proposal); refusal != Error::kOk) {
      proposal.responder.Send(refusal);
    } else if (proposal.kind == kQuotaRequestKind) {
      ProposeQuotaChange(space_.quota_table(), std::move(proposal));
    } else if (ErrorOr<PendingProposal> prepared = Prepare(proposal, now); !prepared.ok()) {
      proposal.responder.Send(prepared.error());
    } else if (Examine(proposal, *prepared, now)) {
      // Connections whose addresses have the same checksum merely share one turn.
      prepared->connection = uint64_t{Crc32c(proposal.info.client_address)} + 1;
      ready.push_back(*std::move(prepared));
    }
  }
  driver_.proposals().Submit({ready.data(), ready.size()});
}

void Proposer::ReadBarrier(Responder responder) {
  if (const Error error = Serving(); error != Error::kOk) {
    return responder.Send(error);
  }
  driver_.reads().Submit(std::move(responder));
}

void Proposer::ProposeOwn(RequestKind kind, Buffer request, Term only_term, Responder responder) {
  Proposal proposal{.kind = kind, .request = std::move(request), .responder = std::move(responder)};
  if (authorizer_.enabled()) {
    proposal.info.username = auth::kRoot;
    proposal.info.auth_revision = authorizer_.revision();
  }
  ErrorOr<PendingProposal> prepared = Prepare(proposal, c_.clock.Now());
  if (!prepared.ok()) {
    return proposal.responder.Send(prepared.error());
  }
  prepared->only_term = only_term;
  SubmitOwn(*std::move(prepared));
}

void Proposer::ProposeConfChange(raft::ConfChange change, Index checked_at, Responder responder) {
  change.id = ids_.Next();
  const MonoTime now = c_.clock.Now();
  SubmitOwn({.type = raft::EntryType::kConfChange,
             .data = raft::EncodeConfChange(change),
             .waiter = {.id = change.id,
                        .started = now,
                        .deadline = now + kMemberChangeTimeMax,
                        .responder = std::move(responder)},
             .checked_at = checked_at});
}

void Proposer::SubmitOwn(PendingProposal proposal) {
  if (!c_.shared.accepting.load(std::memory_order_acquire)) {
    return proposal.waiter.responder.Send(Error::kStopped);
  }
  driver_.proposals().Submit({&proposal, 1});
}

void Proposer::TransferLeadership(MemberId to,
                                  std::chrono::nanoseconds timeout,
                                  Responder responder) {
  driver_.transfers().Submit(to, timeout, std::move(responder));
}

}  // namespace mainstay::member
