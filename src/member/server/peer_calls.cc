#include "member/server/peer_calls.h"

#include <iterator>
#include <memory>
#include <string>
#include <utility>

#include "base/common/failpoint.h"
#include "base/common/http_status.h"
#include "base/common/json.h"
#include "base/common/log.h"
#include "base/common/text.h"
#include "base/wire/parse.h"
#include "member/server/member.h"
#include "proto/leasepb/lease.pb.h"
#include "store/membership/member.h"

namespace mainstay::server {
namespace {

using transport::CallResponse;

// Maximum body size of a forwarded lease request. etcd has the same limit.
constexpr size_t kLeaseBodyMax = 64 << 10;

constexpr char kJson[] = "application/json";
constexpr char kProtobuf[] = "application/protobuf";
constexpr char kBinary[] = "application/octet-stream";

// Returns a plain-text error response in the format of Go's http.Error.
CallResponse TextResponse(int status, std::string_view text) {
  return {status, "text/plain; charset=utf-8", std::string(text) + "\n"};
}

CallResponse Unreadable() {
  return TextResponse(kHttpBadRequest, "error unmarshalling request");
}

struct ErrorResponse {
  Error error;
  int status;
  std::string_view text;
};

// The HTTP responses for a failed learner promotion. Only Mainstay sends the last two responses in
// the table. etcd sends a generic "Internal Server Error" instead, which hides the cause and makes
// the forwarding member retry until its client times out.
constexpr ErrorResponse kPromoteErrors[] = {
    {Error::kMemberNotFound, kHttpNotFound, "membership: ID not found"},
    {Error::kMemberNotLearner, kHttpPreconditionFailed,
     "membership: can only promote a learner member"},
    {Error::kLearnerNotReady, kHttpPreconditionFailed,
     "etcdserver: can only promote a learner member which is in sync with leader"},
    {Error::kMemberNotEnoughStarted, kHttpInternalError,
     "etcdserver: re-configuration failed due to not enough started members"},
    {Error::kUnhealthy, kHttpInternalError, "etcdserver: unhealthy cluster"},
};

CallResponse PromoteError(Error error) {
  for (const ErrorResponse& mapping : kPromoteErrors) {
    if (mapping.error == error) {
      return TextResponse(mapping.status, mapping.text);
    }
  }
  return {kHttpInternalError, kJson, "{\"message\":\"Internal Server Error\"}"};
}

CallResponse HashError(Error error) {
  return TextResponse(kHttpBadRequest,
                      error == Error::kCompacted   ? "mvcc: required revision has been compacted"
                      : error == Error::kFutureRev ? "mvcc: required revision is a future revision"
                                                   : "the store could not be hashed");
}

CallResponse LeaseError(Error error) {
  return error == Error::kNotPrimaryLessor
             ? TextResponse(kHttpBadRequest, "not a primary lessor")
             : TextResponse(kHttpRequestTimeout,
                            "waiting for node to catch up its applied index has timed out");
}

void AppendJsonNumber(std::string* out, std::string_view name, int64_t value) {
  if (value != 0) {
    *out += out->back() == '{' ? "\"" : ",\"";
    *out += name;
    *out += "\":" + std::to_string(value);
  }
}

std::string HashJson(const Reply& reply) {
  const auto& hash = std::get<HashKvResult>(reply.body);
  std::string out = "{\"header\":{";
  AppendJsonNumber(&out, "revision", reply.revision);
  out += '}';
  AppendJsonNumber(&out, "hash", hash.hash);
  AppendJsonNumber(&out, "compact_revision", hash.compact_revision);
  AppendJsonNumber(&out, "hash_revision", hash.hash_revision);
  return out + "}";
}

std::string MembersToJson(const membership::View& view) {
  std::string out = "[";
  for (const auto& [id, member] : view.members) {
    out += out.size() > 1 ? "," : "";
    out += membership::MemberToJson(member);
  }
  return out + "]\n";
}

std::string TimeToLiveBytes(LeaseId id, const LeaseTimeToLiveResult& result) {
  leasepb::LeaseInternalResponse outer;
  etcdserverpb::LeaseTimeToLiveResponse& response = *outer.mutable_leasetimetoliveresponse();
  response.mutable_header();  // Include an empty response header, as etcd does.
  response.set_id(id.value());
  response.set_ttl(result.ttl_s);
  response.set_grantedttl(result.granted_ttl_s);
  response.mutable_keys()->Add(result.keys.begin(), result.keys.end());
  return outer.SerializeAsString();
}

// Returns a Responder that converts its Reply to an HTTP response by calling `write`, and then
// passes the response to `done`.
template <class Write>
Responder RespondWith(PeerCalls::Done done, Write write) {
  return Responder::Calling(
      [done = std::move(done), write](const Reply& reply) mutable { done(write(reply)); });
}

struct Path {
  std::string_view path;
  std::string_view method;
};
constexpr Path kPaths[] = {
    {"/members", "GET"},           {transport::kHashKvPath, "GET"},
    {"/leases", "POST"},           {"/leases/internal", "POST"},
    {kLeaseDeadlinesPath, "POST"}, {kDowngradeEnabledPath, "GET"},
    {"/version", "GET"},           {kStateHashPath, "GET"},
    {kStorePath, "POST"},          {kFeaturesPath, "GET"},
    {kReportPath, "GET"},          {transport::kLineagePath, "GET"},
};

}  // namespace

std::string_view PromoteErrorText(Error error) {
  for (const ErrorResponse& mapping : kPromoteErrors) {
    if (mapping.error == error) {
      return mapping.text;
    }
  }
  return error == Error::kOk ? "" : "etcdserver: request timed out";
}

void PeerCalls::Handle(MemberId from, const transport::Call& call, Done done) {
  const std::string_view path = call.path;
  std::string_view method;
  for (const Path& known : kPaths) {
    if (known.path == path) {
      method = known.method;
    }
  }
  const bool promote = path.starts_with(kPromotePath);
  const bool admin = path.starts_with(kAdminPartPath);
  if (promote || admin) {
    method = "POST";
  }
  if (method.empty()) {
    return done(TextResponse(kHttpNotFound, "404 page not found"));
  }
  if (call.method != method) {
    return done(TextResponse(kHttpMethodNotAllowed, "Method Not Allowed"));
  }
  const bool from_store =
      path == transport::kHashKvPath || path == kStateHashPath || path == kStorePath;
  if (from_store && !member_.store_ok()) {
    return done(TextResponse(kHttpUnavailable, "the store of this member is faulty"));
  }
  if (from_store && !member_.store_readable()) {
    return done(TextResponse(kHttpUnavailable, "the store of this member cannot be read"));
  }
  if (promote) {
    Promote(call.path.substr(std::size(kPromotePath) - 1), call.authorization, std::move(done));
  } else if (admin) {
    member_.admin_parts().Serve(call, std::move(done));
  } else if (path == "/members") {
    done({kHttpOk, kJson, MembersToJson(*member_.Members())});
  } else if (path == transport::kHashKvPath) {
    HashKv(call.body, std::move(done));
  } else if (path == "/version") {
    done({kHttpOk, kJson, VersionJson()});
  } else if (path == kDowngradeEnabledPath) {
    DowngradeEnabled(std::move(done));
  } else if (path == transport::kLineagePath) {
    done({kHttpOk, kJson, member_.lineage_guard().Respond(from)});
  } else if (path == kStateHashPath) {
    done({kHttpOk, kBinary, EncodeHashSummary(member_.Facts())});
  } else if (path == kFeaturesPath) {
    done({kHttpOk, kJson, std::string(R"({"features":[")") + kSpaceFeature + R"("]})"});
  } else if (path == kReportPath) {
    done({kHttpOk, kProtobuf, member_.status().OwnReport()});
  } else if (path == kStorePath) {
    done(GiveStore(call.body));
  } else if (call.body.size() > kLeaseBodyMax) {
    done(TextResponse(kHttpTooLarge, "request body too large"));
  } else if (path == kLeaseDeadlinesPath) {
    member_.lease_handover().Receive(call.body, std::move(done));
  } else if (path == "/leases") {
    Renew(call.body, std::move(done));
  } else {
    TimeToLive(call.body, std::move(done));
  }
}

std::string PeerCalls::VersionJson() const {
  const MemberStatus status = member_.GetStatus();
  const auto or_else = [](const std::string& text, const char* unknown) {
    return text.empty() ? std::string(unknown) : text;
  };
  return "{\"etcdserver\":\"" + status.version + "\",\"etcdcluster\":\"" +
         or_else(status.cluster_version, "not_decided") + "\",\"storage\":\"" +
         or_else(status.storage_version, "unknown") + "\"}";
}

Error PeerCalls::CheckIsAdmin(std::string_view token) {
  if (!member_.authorizer().enabled()) {
    return Error::kOk;
  }
  RequestInfo who;
  const Error error = member_.logins().Identify({token, std::nullopt}, &who);
  const Operation admin{Access::kAdmin};
  return error != Error::kOk
             ? error
             : member_.authorizer().Check({who.username, who.auth_revision}, {&admin, 1});
}

Sequence PeerCalls::Promote(std::string id_text, std::string token, Done done) {
  const std::optional<uint64_t> id = ToInteger<uint64_t>(id_text);
  if (!id) {
    co_return done(TextResponse(kHttpNotFound, "member " + id_text + " not found in cluster"));
  }
  // Run a read barrier before checking permissions. A member that lags behind or has a faulty store
  // may not know that authentication is enabled.
  Step step;
  member_.ReadBarrier(step.responder());
  if (const Error error = (co_await step).error; error != Error::kOk) {
    co_return done(PromoteError(error));
  }
  if (const Error error = CheckIsAdmin(token); error != Error::kOk) {
    MS_LOG(kWarn, "failed to promote a member").Error("the caller has no token with the root role");
    co_return done(PromoteError(error));
  }
  const auto write = [](const Reply& reply) -> CallResponse {
    if (reply.error != Error::kOk) {
      return PromoteError(reply.error);
    }
    return {kHttpOk, kJson, MembersToJson(*std::get<MembersResult>(reply.body).members)};
  };
  member_.ChangeMembers({.kind = MemberChange::Kind::kPromote, .id = MemberId(*id)},
                        RespondWith(std::move(done), write));
}

void PeerCalls::HashKv(std::string_view body, Done done) {
  const Json json(body);
  const uint64_t revision = json["revision"].Unsigned();
  if (!json.ok()) {
    return done(Unreadable());
  }
  const auto write = [](const Reply& reply) -> CallResponse {
    return reply.error == Error::kOk ? CallResponse{kHttpOk, kJson, HashJson(reply)}
                                     : HashError(reply.error);
  };
  member_.HashKv(static_cast<int64_t>(revision), RespondWith(std::move(done), write));
}

void PeerCalls::Renew(std::string_view body, Done done) {
  etcdserverpb::LeaseKeepAliveRequest request;
  if (!wire::Parse(body, &request)) {
    return done(Unreadable());
  }
  const LeaseId id(request.id());
  const auto write = [id](const Reply& reply) -> CallResponse {
    if (reply.error != Error::kOk) {
      return LeaseError(reply.error);
    }
    const int64_t ttl_s = std::get<LeaseRenewResult>(reply.body).ttl_s;
    if (ttl_s == 0) {
      return TextResponse(kHttpNotFound, "lease not found");
    }
    etcdserverpb::LeaseKeepAliveResponse response;
    response.set_id(id.value());
    response.set_ttl(ttl_s);
    return {kHttpOk, kProtobuf, response.SerializeAsString()};
  };
  MS_FAILPOINT(beforeServeHTTPLeaseRenew);
  member_.lease_router().Renew(id, LeaseRouter::From::kMember, RespondWith(std::move(done), write));
}

void PeerCalls::TimeToLive(std::string_view body, Done done) {
  leasepb::LeaseInternalRequest request;
  if (!wire::Parse(body, &request)) {
    return done(Unreadable());
  }
  const LeaseId id(request.leasetimetoliverequest().id());
  const bool keys = request.leasetimetoliverequest().keys();
  const auto write = [id](const Reply& reply) -> CallResponse {
    if (reply.error == Error::kLeaderChanged) {
      return TextResponse(kHttpInternalError, "not a primary lessor");
    }
    if (reply.error != Error::kOk) {
      return LeaseError(reply.error);
    }
    const auto& result = std::get<LeaseTimeToLiveResult>(reply.body);
    return result.ttl_s < 0 ? TextResponse(kHttpNotFound, "lease not found")
                            : CallResponse{kHttpOk, kProtobuf, TimeToLiveBytes(id, result)};
  };
  MS_FAILPOINT(beforeLookupWhenForwardLeaseTimeToLive);
  member_.lease_router().TimeToLive(id, keys, LeaseRouter::From::kMember,
                                    RespondWith(std::move(done), write));
}

CallResponse PeerCalls::GiveStore(std::string_view body) {
  const std::optional<StoreRequest> request = DecodeStoreRequest(body);
  if (!request || member_.Members()->Find(request->member) == nullptr) {
    return Unreadable();
  }
  return member_.GiveStore(*request)
             ? CallResponse{kHttpAccepted}
             : TextResponse(kHttpUnavailable, "this member is behind itself");
}

void PeerCalls::DowngradeEnabled(Done done) {
  const auto write = [&member = member_](const Reply& reply) -> CallResponse {
    if (reply.error != Error::kOk) {
      return TextResponse(kHttpInternalError,
                          "failed linearized read: etcdserver: request timed out");
    }
    return {kHttpOk, "text/plain", member.Members()->downgrade.enabled ? "true" : "false"};
  };
  member_.ReadBarrier(RespondWith(std::move(done), write));
}

}  // namespace mainstay::server
