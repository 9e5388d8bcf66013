// peer_calls.h says what these handlers have in common. AddPeerCalls() at the end lists them.

#include "member/server/peer_calls.h"

#include <cstring>
#include <string>
#include <utility>
#include <vector>

#include "base/common/error_table.h"
#include "base/common/failpoint.h"
#include "base/common/http_status.h"
#include "base/common/json.h"
#include "base/common/json_writer.h"
#include "base/common/log.h"
#include "base/common/text.h"
#include "base/wire/parse.h"
#include "member/server/components.h"
#include "member/state/version.h"
#include "proto/leasepb/lease.pb.h"
#include "proto/mainstay/peer.pb.h"
#include "store/membership/member.h"

namespace mainstay::member {
namespace {

using transport::CallResponse;

CallResponse Unreadable() {
  return TextResponse(kHttpBadRequest, "error unmarshalling request");
}

// The HTTP responses for a failed learner promotion. An etcd follower recognizes the first three by
// their status and text, and passes them to its client. After any other, it retries until its
// client times out. For the last two, etcd sends a generic "Internal Server Error". Mainstay keeps
// the status, but names the cause.
constexpr std::pair<Error, int> kPromoteErrors[] = {
    {Error::kMemberNotFound, kHttpNotFound},
    {Error::kMemberNotLearner, kHttpPreconditionFailed},
    {Error::kLearnerNotReady, kHttpPreconditionFailed},
    {Error::kMemberNotEnoughStarted, kHttpInternalError},
    {Error::kUnhealthy, kHttpInternalError},
};

CallResponse PromoteError(Error error) {
  for (const auto& [known, status] : kPromoteErrors) {
    if (known == error) {
      return TextResponse(status, InternalErrorText(error));
    }
  }
  return {kHttpInternalError, transport::kJsonBody,
          JsonObject().Add("message", "Internal Server Error").Finish()};
}

// etcd's corruption check recognizes these two errors by their text, and does not take them for a
// failure to reach the peer.
CallResponse HashError(Error error) {
  return TextResponse(kHttpBadRequest, error == Error::kCompacted || error == Error::kFutureRev
                                           ? InternalErrorText(error)
                                           : "the store could not be hashed");
}

// This function and the next give the statuses and texts of etcd's lease handler. The forwarding
// member retries after any of them. kLeaderChanged means that the leader was deposed during the
// lookup, for which etcd sends 500.
CallResponse LeaseError(Error error) {
  return error == Error::kNotPrimaryLessor
             ? TextResponse(kHttpBadRequest, InternalErrorText(Error::kNotPrimaryLessor))
             : TextResponse(kHttpRequestTimeout,
                            "waiting for node to catch up its applied index has timed out");
}

CallResponse TimeToLiveError(Error error) {
  return error == Error::kLeaderChanged
             ? TextResponse(kHttpInternalError, InternalErrorText(Error::kNotPrimaryLessor))
             : LeaseError(error);
}

CallResponse HashResponse(const Reply& reply) {
  const auto& hash = std::get<HashKvResult>(reply.body);
  JsonWriter out = JsonObject();
  out.Key("header").BeginObject().AddIfSet("revision", reply.revision).End();
  out.AddIfSet("hash", hash.hash)
      .AddIfSet("compact_revision", hash.compact_revision)
      .AddIfSet("hash_revision", hash.hash_revision);
  return {kHttpOk, transport::kJsonBody, out.Finish()};
}

CallResponse MembersResponse(const membership::View& view) {
  JsonWriter out = JsonArray();
  for (const auto& [id, member] : view.members) {
    out.Value(RawJson{membership::MemberToJson(member)});
  }
  return {kHttpOk, transport::kJsonBody, out.Finish() + "\n"};
}

std::string TimeToLiveBytes(LeaseId id,
                            const LeaseTimeToLiveResult& result,
                            const std::vector<std::string>& keys) {
  leasepb::LeaseInternalResponse outer;
  etcdserverpb::LeaseTimeToLiveResponse& response = *outer.mutable_leasetimetoliveresponse();
  response.mutable_header();  // Include an empty response header, as etcd does.
  response.set_id(id.value());
  response.set_ttl(result.ttl_s);
  response.set_grantedttl(result.granted_ttl_s);
  response.mutable_keys()->Add(keys.begin(), keys.end());
  return outer.SerializeAsString();
}

// Returns a Responder that converts its Reply to an HTTP response, and passes that to `respond`.
// `write` converts a success, and `fail` converts an error.
template <class Write>
Responder RespondWith(absl::AnyInvocable<void(CallResponse)> respond,
                      Write write,
                      CallResponse (*fail)(Error)) {
  return Responder::Calling(
      [respond = std::move(respond), write, fail](const Reply& reply) mutable {
        respond(reply.error == Error::kOk ? write(reply) : fail(reply.error));
      });
}

void ServeMembers(Components& member, PeerCall call) {
  call.respond(MembersResponse(*member.boot.cluster->view()));
}

void ServeVersion(Components& member, PeerCall call) {
  // The same Raft entry sets the cluster version and the storage version.
  const std::string version = member.boot.cluster->view()->cluster_version;
  // A new cluster serves while it waits for its members' versions. A member that joins it would take
  // "not_decided" for an incompatible version and exit, so it gets the one that etcd has by then.
  // The entries of term 1 are those of the bootstrap, and all later ones come from a leader.
  const bool has_formed = member.shared.applied_term.load() > 1;
  const char* const provisional = has_formed ? kClusterVersionMin : "not_decided";
  call.respond({kHttpOk, transport::kJsonBody,
                JsonObject()
                    .Add("etcdserver", kServerVersion)
                    .Add("etcdcluster", version.empty() ? provisional : version)
                    .Add("storage", version.empty() ? "unknown" : version)
                    .Finish()});
}

// Returns kOk if `token` belongs to a user who may change the membership. Without this check,
// anybody who can reach the peer port could promote a learner.
Error CheckIsAdmin(Components& member, std::string_view token) {
  if (!member.authorizer.enabled()) {
    return Error::kOk;
  }
  // An etcd follower forwards no token if its client has logged in with a certificate. etcd's leader
  // refuses such a call too. Without this test, the refusal would be logged as an invalid token.
  if (token.empty()) {
    return Error::kUserEmpty;
  }
  RequestInfo who;
  const Error error = member.logins.Identify({token, std::nullopt}, &who);
  const Operation admin{Access::kAdmin};
  return error != Error::kOk
             ? error
             : member.authorizer.Check({who.username, who.auth_revision}, {&admin, 1});
}

Sequence ServePromote(Components& member, PeerCall call) {
  const std::string id_text = call.request.path.substr(std::strlen(transport::kPromoteRoute.path));
  const std::optional<uint64_t> id = ToInteger<uint64_t>(id_text);
  if (!id) {
    co_return call.respond(
        TextResponse(kHttpNotFound, "member " + id_text + " not found in cluster"));
  }
  // Run a read barrier before checking permissions. A member that lags behind or has a faulty store
  // may not know that authentication is enabled.
  Step step;
  member.ReadBarrier(step.responder());
  if (const Error error = (co_await step).error; error != Error::kOk) {
    co_return call.respond(PromoteError(error));
  }
  if (const Error error = CheckIsAdmin(member, call.request.authorization); error != Error::kOk) {
    MS_LOG(kWarn, "failed to promote a member").Error("the caller has no token with the root role");
    co_return call.respond(PromoteError(error));
  }
  const auto write = [](const Reply& reply) {
    return MembersResponse(*std::get<MembersResult>(reply.body).members);
  };
  member.changes.Change({.kind = MemberChange::Kind::kPromote, .id = MemberId(*id)},
                        RespondWith(std::move(call.respond), write, PromoteError));
}

void ServeHashKv(Components& member, PeerCall call) {
  const Json json(call.request.body);
  const uint64_t revision = json["revision"].Unsigned();
  if (!json.ok()) {
    return call.respond(Unreadable());
  }
  member.HashKv(static_cast<int64_t>(revision),
                RespondWith(std::move(call.respond), HashResponse, HashError));
}

// In this function and the next, From::kMember keeps the request from being forwarded again. Two
// members that take each other for the leader would otherwise pass it back and forth.
void ServeRenew(Components& member, PeerCall call) {
  etcdserverpb::LeaseKeepAliveRequest request;
  if (!wire::Parse(call.request.body, &request)) {
    return call.respond(Unreadable());
  }
  const LeaseId id(request.id());
  const auto write = [id](const Reply& reply) -> CallResponse {
    const int64_t ttl_s = std::get<LeaseRenewResult>(reply.body).ttl_s;
    // A TTL of 0 means that the lease does not exist, which etcd's followers expect as this status.
    if (ttl_s == 0) {
      return TextResponse(kHttpNotFound, InternalErrorText(Error::kLeaseNotFound));
    }
    etcdserverpb::LeaseKeepAliveResponse response;
    response.set_id(id.value());
    response.set_ttl(ttl_s);
    return {kHttpOk, transport::kProtobufBody, response.SerializeAsString()};
  };
  MS_FAILPOINT(beforeServeHTTPLeaseRenew);
  member.leases.Renew(id, LeaseRouter::From::kMember,
                      RespondWith(std::move(call.respond), write, LeaseError));
}

void ServeTimeToLive(Components& member, PeerCall call) {
  leasepb::LeaseInternalRequest request;
  if (!wire::Parse(call.request.body, &request)) {
    return call.respond(Unreadable());
  }
  const LeaseId id(request.leasetimetoliverequest().id());
  const bool keys = request.leasetimetoliverequest().keys();
  // Only etcd asks for the keys. A Mainstay follower reads them from its own store.
  const auto write = [&boot = member.boot, id, keys](const Reply& reply) -> CallResponse {
    const auto& result = std::get<LeaseTimeToLiveResult>(reply.body);
    const auto attached = boot.store->View().KeysOfLease(id, {}, keys ? SIZE_MAX : 0);
    // A revocation removes the lease before its keys. So if the lease still exists after the keys
    // were read, the list is complete. A negative TTL means that the lease does not exist.
    return result.ttl_s < 0 || !boot.lessor->Exists(id)
               ? TextResponse(kHttpNotFound, InternalErrorText(Error::kLeaseNotFound))
               : CallResponse{kHttpOk, transport::kProtobufBody,
                              TimeToLiveBytes(id, result, attached)};
  };
  MS_FAILPOINT(beforeLookupWhenForwardLeaseTimeToLive);
  member.leases.TimeToLive(id, LeaseRouter::From::kMember,
                           RespondWith(std::move(call.respond), write, TimeToLiveError));
}

// As in etcd, the response follows a linearizable read. MembershipChanges relies on that, and uses
// this route to probe whether a member works.
void ServeDowngradeEnabled(Components& member, PeerCall call) {
  const auto write = [&member](const Reply&) -> CallResponse {
    return {kHttpOk, "text/plain",
            member.boot.cluster->view()->downgrade.enabled ? "true" : "false"};
  };
  const auto fail = [](Error) {
    return TextResponse(kHttpInternalError,
                        "failed linearized read: " + std::string(ErrorText(Error::kTimeout)));
  };
  member.ReadBarrier(RespondWith(std::move(call.respond), write, fail));
}

// A peer asks for this version before it edits the table of prefix quotas. An edit of an outdated
// table would undo the changes that the peer has missed.
void ServeQuotaVersion(Components& member, PeerCall call) {
  const uint64_t version = member.space.quota_table()->version;
  call.respond(
      {kHttpOk, transport::kJsonBody, JsonObject().Add("quota-version", version).Finish()});
}

// Returns this member's claim, from which the caller learns whether the two belong to one lineage.
void ServeLineage(Components& member, PeerCall call) {
  call.respond({kHttpOk, transport::kJsonBody, member.lineage_guard.Respond(call.from)});
}

void ServeStateHash(Components& member, PeerCall call) {
  call.respond({kHttpOk, transport::kBinaryBody, EncodeHashSummary(member.StateHashes())});
}

// Handles the request of a member with a faulty store for a copy of this one. The copy travels
// separately, like a snapshot, and only to a member of the cluster.
void ServeStore(Components& member, PeerCall call) {
  StoreRequest request;
  if (!wire::Parse(call.request.body, &request) ||
      !member.boot.cluster->view()->members.contains(MemberId(request.member_id()))) {
    return call.respond(Unreadable());
  }
  // An older copy would move the requester's state backward.
  if (member.shared.applied_index.load() < request.applied_index()) {
    return call.respond(TextResponse(kHttpConflict, "this member's store is too old"));
  }
  member.snapshot_sender.RequestStore(MemberId(request.member_id()));
  call.respond({kHttpAccepted});
}

// Takes the lease deadlines of the former leader after a handover. This member would otherwise
// restart every TTL, and frequent handovers would keep abandoned leases alive.
void ServeLeaseDeadlines(Components& member, PeerCall call) {
  member.lease_handover.Receive(std::move(call.request.body), std::move(call.respond));
}

void ServeRevisionReads(Components& member, PeerCall call) {
  const auto reads = member.read_relay.Receive(call.from, call.request.body);
  if (!reads) {
    return call.respond(Unreadable());
  }
  member.hub.OnReadsElsewhere(*reads);
  call.respond({kHttpOk});
}

}  // namespace

void AddPeerCalls(Components& member) {
  // The routes that give out a hash or a copy of the store need a healthy one. Otherwise a fault
  // here could spread to a peer, or make a healthy peer look corrupt.
  using enum PeerRoutes::Needs;
  const auto add = [&member](transport::Route route, PeerRoutes::Needs needs, auto* serve) {
    member.routes.Add(route, needs,
                      [&member, serve](PeerCall call) { serve(member, std::move(call)); });
  };
  add(transport::kMembersRoute, kNothing, ServeMembers);
  add(transport::kPromoteRoute, kNothing, ServePromote);
  add(transport::kHashKvRoute, kHealthyStore, ServeHashKv);
  add(transport::kLeaseRenewRoute, kNothing, ServeRenew);
  add(transport::kLeaseTimeToLiveRoute, kNothing, ServeTimeToLive);
  add(transport::kVersionRoute, kNothing, ServeVersion);
  add(transport::kDowngradeEnabledRoute, kNothing, ServeDowngradeEnabled);
  add(transport::kQuotaVersionRoute, kNothing, ServeQuotaVersion);
  add(transport::kLineageRoute, kNothing, ServeLineage);
  add(transport::kProcessRoute, kNothing, ServeLineage);
  add(transport::kStateHashRoute, kHealthyStore, ServeStateHash);
  add(transport::kStoreRoute, kHealthyStore, ServeStore);
  add(transport::kLeaseDeadlinesRoute, kNothing, ServeLeaseDeadlines);
  add(transport::kRevisionReadsRoute, kNothing, ServeRevisionReads);
}

std::string_view PromoteErrorText(Error error) {
  for (const auto& [known, status] : kPromoteErrors) {
    if (known == error) {
      return InternalErrorText(error);
    }
  }
  // The text becomes a metric label, so all other errors share one.
  return error == Error::kOk ? "" : ErrorText(Error::kTimeout);
}

}  // namespace mainstay::member
