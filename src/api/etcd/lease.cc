#include "api/etcd/lease.h"

#include <deque>
#include <string>
#include <utility>

#include "api/etcd/encode.h"
#include "api/rpc/handler_util.h"
#include "api/rpc/protobuf.h"
#include "api/rpc/service_builder.h"

namespace mainstay::api::lease_service {
namespace {

using member::RequestKind;

// A keep-alive stream pauses its input when kRenewalsPendingMax renewals are queued, and resumes it
// when the queue has shrunk to kRenewalsPendingResume.
constexpr size_t kRenewalsPendingMax = 64;
constexpr size_t kRenewalsPendingResume = 16;

// Handles a LeaseKeepAlive stream. It renews one lease at a time, so that the responses are in the
// order of the requests.
class KeepAliveHandler : public StreamHandler {
 public:
  explicit KeepAliveHandler(Call& call) : call_(call) {}

  void OnMessage(Buffer message) override {
    etcdserverpb::LeaseKeepAliveRequest request;
    if (!ParseRequest(call_.shared_from_this(), message, &request)) {
      return;
    }
    pending_.emplace_back(request.id());
    if (!paused_ && pending_.size() >= kRenewalsPendingMax) {
      paused_ = true;
      call_.SetInputPaused(true);
    }
    Next();
  }
  void OnMalformed(const GrpcStatus&) override {
    call_.loop().services().metrics().keep_alive_receive_failures->Add();
  }
  void OnHalfClose() override {
    half_closed_ = true;
    Next();
  }

 private:
  void Next() {
    if (busy_ || call_.ended()) {
      return;
    }
    if (pending_.empty()) {
      if (half_closed_) {
        call_.Finish(GrpcStatus::Ok());
      }
      return;
    }
    busy_ = true;
    const LeaseId id = pending_.front();
    pending_.pop_front();
    for (const auto& observer : call_.observers()) {
      observer->OnRenewalBegan(id.value());
    }
    const member::Operation renew[] = {{.access = member::Access::kAuthenticated},
                                       {.access = member::Access::kWriteLease, .lease = id}};
    if (!Permitted(call_.shared_from_this(), renew)) {
      return;
    }
    if (paused_ && pending_.size() <= kRenewalsPendingResume) {
      paused_ = false;
      // Resuming the input may call OnMessage() immediately. That is safe: `busy_` is set, so
      // OnMessage() only queues the request and does not start another renewal.
      call_.SetInputPaused(false);
      if (call_.ended()) {
        return;
      }
    }
    // Read the revision for the response header before the renewal. If it were read afterwards, the
    // lease could be revoked in between, and the response would report a live lease at a revision
    // where the lease no longer exists.
    const int64_t revision = ServerOf(call_).View().revision();
    const auto on_reply = [this, id, revision](const CallPtr& call, member::Reply&& reply) {
      SendRenewal(*call, id, revision, reply);
    };
    call_.loop().stalls().Track(call_, Awaits::kRenewal);
    ServerOf(call_).LeaseRenew(id, RespondTo(call_.shared_from_this(), on_reply));
  }
  void SendRenewal(Call& call, LeaseId id, int64_t revision, const member::Reply& reply) {
    const int64_t ttl_s = std::get<member::LeaseRenewResult>(reply.body).ttl_s;
    if (ttl_s > 0) {
      NoteLeaseUse(call, id);
    }
    call.Send(EncodeLease(MakeHeader(call, revision), id, ttl_s, &call.loop().arena()));
    for (const auto& observer : call.observers()) {
      observer->OnRenewalEnded();
    }
    busy_ = false;
    Next();
  }

  Call& call_;
  std::deque<LeaseId> pending_;
  bool busy_ = false;
  bool paused_ = false;
  bool half_closed_ = false;
};

// Returns true if the client may read all `keys` of a lease. Otherwise ends the call and returns
// false. `keys` must come from the leader's LeaseTimeToLive reply, because this member's own list
// may be stale.
bool MayReadKeys(const CallPtr& call, const std::vector<std::string>& keys) {
  const member::Operation admin{.access = member::Access::kAdmin};
  if (keys.empty() || CheckPermission(*call, {&admin, 1}) == Error::kOk) {
    return true;
  }
  std::vector<member::Operation> operations;
  for (const std::string& key : keys) {
    operations.push_back({.access = member::Access::kRead, .key = key});
  }
  return Permitted(call, operations);
}

void Grant(const CallPtr& call, Buffer request) {
  if (const Error error = ServerOf(*call).CheckQuota(RequestKind::kLeaseGrant, request.view());
      error != Error::kOk) {
    return FinishError(call, error);
  }
  if (!Permitted(call, member::Access::kAuthenticated)) {
    return;
  }
  ProposeFor(
      call, RequestKind::kLeaseGrant, std::move(request), [](const CallPtr& c, member::Reply&& r) {
        const auto& granted = std::get<member::LeaseGrantResult>(r.body);
        NoteLeaseUse(*c, granted.id);
        c->trace().granted_lease = granted.id.value();
        c->Reply(EncodeLease(MakeHeader(*c, r), granted.id, granted.ttl_s, &c->loop().arena()));
      });
}

void Revoke(const CallPtr& call, Buffer request) {
  ProposeFor(call, RequestKind::kLeaseRevoke, std::move(request),
             [](const CallPtr& c, member::Reply&& r) {
               c->Reply(EncodeHeaderOnly(MakeHeader(*c, r), &c->loop().arena()));
             });
}

std::unique_ptr<StreamHandler> KeepAlive(const CallPtr& call) {
  return std::make_unique<KeepAliveHandler>(*call);
}

void TimeToLive(const CallPtr& call, const etcdserverpb::LeaseTimeToLiveRequest& query) {
  const LeaseId id(query.id());
  const auto on_reply = [id](const CallPtr& c, member::Reply&& r) {
    const auto& result = std::get<member::LeaseTimeToLiveResult>(r.body);
    if (!MayReadKeys(c, result.keys)) {
      return;
    }
    etcdserverpb::LeaseTimeToLiveResponse response;
    FillHeader(response.mutable_header(), MakeCurrentHeader(*c));
    response.set_id(id.value());
    response.set_ttl(result.ttl_s);
    response.set_grantedttl(result.granted_ttl_s);
    response.mutable_keys()->Add(result.keys.begin(), result.keys.end());
    ReplyWith(c, response);
  };
  if (!call->loop().stalls().Admit(*call, Awaits::kBarrier)) {
    return;
  }
  if (!query.keys()) {
    return ServerOf(*call).LeaseTimeToLive(id, false, RespondTo(call, on_reply));
  }
  CallQueue& queue = call->loop().services().lease_key_lists();
  queue.Enter(call, [&queue, call, id, on_reply] {
    auto respond = [&queue, then = OnSuccess(call, on_reply)](member::Reply&& reply) mutable {
      then(std::move(reply));
      queue.Leave();
    };
    ServerOf(*call).LeaseTimeToLive(id, true, call->loop().Await(std::move(respond)));
  });
}

void Leases(const CallPtr& call, const etcdserverpb::LeaseLeasesRequest&) {
  const std::vector<LeaseId> ids = ServerOf(*call).Leases();
  std::vector<member::Operation> operations{{.access = member::Access::kAuthenticated}};
  if (ServerOf(*call).authorizer().enabled()) {
    for (const LeaseId id : ids) {
      operations.push_back({.access = member::Access::kReadLease, .lease = id});
    }
  }
  if (!Permitted(call, operations)) {
    return;
  }
  etcdserverpb::LeaseLeasesResponse response;
  FillHeader(response.mutable_header(), MakeCurrentHeader(*call));
  for (const LeaseId id : ids) {
    response.add_leases()->set_id(id.value());
  }
  ReplyWith(call, response);
}

}  // namespace

void Register(MethodRegistry& registry) {
  ServiceBuilder service(registry, "Lease", etcdserverpb::LeaseGrantRequest::descriptor(),
                         MetricsFrom::kStart);
  service.Add("LeaseGrant", Grant,
              {.who = Who::kHandlerDecides, .routes = {"/v3/lease/grant"}, .movable = true});
  service.Add("LeaseRevoke", Revoke,
              {.who = Who::kAnyUser,
               .routes = {"/v3/lease/revoke", "/v3/kv/lease/revoke"},
               .movable = true});
  service.Add("LeaseKeepAlive", KeepAlive,
              {.who = Who::kHandlerDecides,
               .routes = {"/v3/lease/keepalive"},
               .movable = true,
               .stream_awaits = Awaits::kKeepAlives});
  service.Add("LeaseTimeToLive", TimeToLive,
              {.who = Who::kAnyUser,
               .routes = {"/v3/lease/timetolive", "/v3/kv/lease/timetolive"},
               .movable = true});
  service.Add("LeaseLeases", Leases,
              {.who = Who::kHandlerDecides, .routes = {"/v3/lease/leases", "/v3/kv/lease/leases"}});
}

}  // namespace mainstay::api::lease_service
