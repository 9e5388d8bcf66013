#include "api/etcd/lease.h"

#include <deque>
#include <memory>
#include <span>
#include <string>
#include <utility>

#include "api/etcd/encode.h"
#include "api/rpc/handler_util.h"
#include "api/rpc/protobuf.h"
#include "api/rpc/service_builder.h"
#include "store/lease/lessor.h"

namespace mainstay::api::lease_service {
namespace {

using member::RequestKind;

// A keep-alive stream pauses its input when kRenewalsPendingMax renewals are queued, and resumes it
// when the queue has shrunk to kRenewalsPendingResume.
constexpr size_t kRenewalsPendingMax = 64;
constexpr size_t kRenewalsPendingResume = 16;
// A list of keys or leases is checked and encoded in parts of about this size.
constexpr size_t kListPartBytes = 64 << 10;
// The memory for listing one key, beside its own bytes, and for sorting and listing one lease.
constexpr int64_t kListedKeyBytes = 4, kListedLeaseBytes = 24;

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

// Encodes the repeated field of a response on the worker pool, and checks the permission for each element.
struct LeaseListing {
  // Appends `part`, a response with only that field, if the client may perform `operations`. Returns
  // true if the listing may go on.
  bool Append(const google::protobuf::Message& part,
              std::span<const member::Operation> operations) {
    error = server.Authorize(who, operations);
    elements.Append(wire::Serialize(part));
    return error == Error::kOk && control.Check().ok();
  }

  void ListKeysOf(LeaseId id) {
    const member::Operation admin{.access = member::Access::kAdmin};
    const bool is_root = server.Authorize(who, {&admin, 1}) == Error::kOk;
    const mvcc::ReadView view = server.View();
    etcdserverpb::LeaseTimeToLiveResponse part;  // Clear() keeps the memory of its strings.
    for (std::string from;; part.Clear()) {
      const std::vector<std::string> keys = view.KeysOfLease(id, from, kListPartBytes);
      std::vector<member::Operation> operations(is_root ? 1 : 0, admin);
      for (const std::string& key : keys) {
        part.add_keys(key);
        if (!is_root) {
          operations.push_back({member::Access::kRead, key});
        }
      }
      if (keys.empty() || !Append(part, operations)) {
        return;
      }
      from = keys.back() + '\0';
    }
  }

  void ListLeases() {
    const std::vector<LeaseId> ids = server.lessor().Leases();
    for (auto id = ids.begin(); id != ids.end();) {
      etcdserverpb::LeaseLeasesResponse part;
      std::vector<member::Operation> operations;
      for (; id != ids.end() && operations.size() < kListPartBytes / kListedLeaseBytes; ++id) {
        part.add_leases()->set_id(id->value());
        operations.push_back({.access = member::Access::kReadLease, .lease = *id});
      }
      if (!Append(part, operations)) {
        return;
      }
    }
  }

  const member::Server& server;
  member::RequestInfo who;
  WorkControl control;
  Error error = Error::kOk;
  BufferChain elements = {};
};

// Reserves `bytes`, runs `list` on the worker pool, and passes the encoded elements to `then`.
template <class List, class Then>
void ListInPool(const CallPtr& call, int64_t bytes, List list, Then then) {
  ErrorOr<member::RequestInfo> who = IdentifyCaller(*call);
  if (!who.ok()) {
    return FinishError(call, who.error());
  }
  if (!call->Reserve(static_cast<size_t>(bytes))) {
    return;
  }
  const auto listing = std::make_shared<LeaseListing>(
      LeaseListing{ServerOf(*call), *std::move(who), call->control()});
  InPool(
      call, [listing, list] { list(*listing); },
      [call, listing, then] {
        if (listing->error != Error::kOk) {
          FinishError(call, listing->error);
        } else if (call->Reserve(listing->elements.size())) {  // The list may have grown.
          then(std::move(listing->elements));
        }
      },
      bytes);
}

// Ends the call with `response`, the current header, and the encoded `elements` of its last field.
template <class Response>
void ReplyWithList(const CallPtr& call, Response response, BufferChain elements) {
  FillHeader(response.mutable_header(), MakeCurrentHeader(*call));
  BufferChain message(wire::Serialize(response));
  message.Append(std::move(elements));
  call->Reply(std::move(message));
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

// Asks the leader for the lease's remaining time, and responds with that and the encoded `keys`.
void ReplyWithTimeToLive(const CallPtr& call, LeaseId id, BufferChain keys) {
  auto on_reply = [id, keys = std::move(keys)](const CallPtr& c, member::Reply&& r) mutable {
    const auto& result = std::get<member::LeaseTimeToLiveResult>(r.body);
    etcdserverpb::LeaseTimeToLiveResponse response;
    response.set_id(id.value());
    response.set_ttl(result.ttl_s);
    response.set_grantedttl(result.granted_ttl_s);
    ReplyWithList(c, response, result.ttl_s < 0 ? BufferChain() : std::move(keys));
  };
  if (call->loop().stalls().Admit(*call, Awaits::kBarrier)) {
    ServerOf(*call).LeaseTimeToLive(id, RespondTo(call, std::move(on_reply)));
  }
}

void TimeToLive(const CallPtr& call, const etcdserverpb::LeaseTimeToLiveRequest& query) {
  const LeaseId id(query.id());
  if (!query.keys()) {
    return ReplyWithTimeToLive(call, id, {});
  }
  // The keys come from this member's own store. The leader is asked afterward, so a revoked lease cannot
  // appear as a live one without keys.
  AfterBarrier(call, [call, id] {
    const mvcc::Usage keys = ServerOf(*call).store().UsageOfLease(id);
    ListInPool(
        call, keys.key_bytes + kListedKeyBytes * keys.keys,
        [id](LeaseListing& listing) { listing.ListKeysOf(id); },
        [call, id](BufferChain listed) { ReplyWithTimeToLive(call, id, std::move(listed)); });
  });
}

void Leases(const CallPtr& call, const etcdserverpb::LeaseLeasesRequest&) {
  if (!Permitted(call, member::Access::kAuthenticated)) {
    return;
  }
  ListInPool(
      call, kListedLeaseBytes * std::ssize(ServerOf(*call).lessor()),
      [](LeaseListing& listing) { listing.ListLeases(); },
      [call](BufferChain listed) {
        AfterRevocations(call, [call, leases = std::move(listed)]() mutable {
          ReplyWithList(call, etcdserverpb::LeaseLeasesResponse(), std::move(leases));
        });
      });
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
