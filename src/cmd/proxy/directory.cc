#include "cmd/proxy/directory.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <utility>

#include "base/common/json.h"
#include "base/common/json_writer.h"
#include "base/common/log.h"
#include "base/common/text.h"
#include "base/wire/parse.h"
#include "mainstay/client.h"

namespace mainstay::proxy {
namespace {

UpstreamHead OwnCall(const std::string& method) {
  return {.path = "/etcdserverpb." + method, .timeout = std::chrono::seconds(5)};
}

template <class Response>
Status ParseResponse(const StatusOr<Buffer>& response, Response* out) {
  return response.ok() && !wire::Parse(response->view(), out) ? MalformedResponse()
                                                              : response.status();
}

std::string OwnHostName() {
  std::array<char, 256> name{};
  MS_CHECK(::gethostname(name.data(), name.size() - 1) == 0);
  return name.data();
}

// Handles a MemberList call. The response lists the proxies that are registered under
// --resolver-prefix. If there are none, it lists only this proxy.
class ProxyListCall : public SingleRequestCall {
 public:
  ProxyListCall(const IncomingCall& incoming, const DirectoryOptions& options)
      : SingleRequestCall(incoming), options_(options) {}

 private:
  void OnRequest(Buffer) override {
    if (options_.resolver_prefix.empty()) {
      return List({});
    }
    etcdserverpb::RangeRequest request;
    request.set_key(in().context.key_prefix + options_.resolver_prefix + "/");
    request.set_range_end(client::PrefixEnd(request.key()));
    upstream_ = in().context.upstream.Unary(
        OwnCall("KV/Range"), wire::Serialize(request), [this](const StatusOr<Buffer>& response) {
          etcdserverpb::RangeResponse registered;
          const Status status = ParseResponse(response, &registered);
          status.ok() ? List(registered) : Finish(status);
        });
  }

  void List(const etcdserverpb::RangeResponse& registered) {
    etcdserverpb::MemberListResponse response;
    *response.mutable_header() = registered.header();
    const auto add = [&](const std::string& name, const std::string& address) {
      etcdserverpb::Member& member = *response.add_members();
      member.set_name(name);
      member.add_clienturls(address);
    };
    for (const mvccpb::KeyValue& record : registered.kvs()) {
      const Json entry(record.value());
      if (const std::string address = entry["Addr"].String(); !address.empty()) {
        add(Json(entry["Metadata"].String())["name"].String(), address);
      }
    }
    if (response.members().empty()) {
      add(OwnHostName(), options_.advertised);
    }
    Respond(wire::Serialize(response));
  }

  const DirectoryOptions& options_;
  std::unique_ptr<UpstreamCall> upstream_;
};

}  // namespace

ProxyDirectory::ProxyDirectory(const ProxyContext& context, DirectoryOptions options)
    : context_(context),
      options_(std::move(options)),
      sync_timer_(context.loop),
      registration_timer_(context.loop) {}

void ProxyDirectory::Start() {
  if (options_.sync_interval.count() > 0) {
    ScheduleSync();
  }
  if (!options_.resolver_prefix.empty()) {
    Register();
  }
}

std::unique_ptr<ServedCall> ProxyDirectory::Serve(const IncomingCall& incoming) {
  return std::make_unique<ProxyListCall>(incoming, options_);
}

void ProxyDirectory::ScheduleSync() {
  const auto done = [this](const StatusOr<Buffer>& list) {
    if (const Status status = UseMembers(list); !status.ok()) {
      MS_LOG(kWarn, "failed to sync endpoints").Error(Message(status));
    }
    ScheduleSync();
  };
  sync_timer_.Set(options_.sync_interval, [this, done] {
    etcdserverpb::MemberListRequest request;
    request.set_linearizable(true);
    sync_call_ =
        context_.upstream.Unary(OwnCall("Cluster/MemberList"), wire::Serialize(request), done);
  });
}

Status ProxyDirectory::UseMembers(const StatusOr<Buffer>& list) {
  etcdserverpb::MemberListResponse response;
  MS_RETURN_IF_ERROR(ParseResponse(list, &response));
  std::vector<std::string> endpoints;
  for (const etcdserverpb::Member& member : response.members()) {
    if (!member.islearner()) {
      endpoints.insert(endpoints.end(), member.clienturls().begin(), member.clienturls().end());
    }
  }
  if (endpoints.empty()) {
    return Unavailable("no member has a client URL");
  }
  if (endpoints != endpoints_) {
    MS_RETURN_IF_ERROR(context_.upstream.SetEndpoints(endpoints));
    endpoints_ = std::move(endpoints);
    MS_LOG(kInfo, "Resolver state updated").Str("endpoints", Join(endpoints_, ","));
  }
  return absl::OkStatus();
}

void ProxyDirectory::Register() {
  etcdserverpb::LeaseGrantRequest request;
  request.set_ttl(options_.resolver_ttl_s);
  registration_call_ =
      context_.upstream.Unary(OwnCall("Lease/LeaseGrant"), wire::Serialize(request),
                              [this](const StatusOr<Buffer>& response) {
                                etcdserverpb::LeaseGrantResponse lease;
                                const Status status = ParseResponse(response, &lease);
                                status.ok() ? PutRegistration(lease.id()) : RegisterAgain(status);
                              });
}

void ProxyDirectory::PutRegistration(int64_t lease) {
  const std::string metadata =
      JsonObject(JsonEscapes::kMinimal).Add("name", OwnHostName()).Finish();
  etcdserverpb::PutRequest request;
  request.set_key(context_.key_prefix + options_.resolver_prefix + "/" + options_.advertised);
  request.set_value(JsonObject(JsonEscapes::kMinimal)
                        .Add("Op", 0)
                        .Add("Addr", options_.advertised)
                        .Add("Metadata", metadata)
                        .Finish());
  request.set_lease(lease);
  registration_call_ = context_.upstream.Unary(OwnCall("KV/Put"), wire::Serialize(request),
                                               [this, lease](const StatusOr<Buffer>& response) {
                                                 if (!response.ok()) {
                                                   return RegisterAgain(response.status());
                                                 }
                                                 MS_LOG(kInfo, "registered session with lease")
                                                     .Str("addr", options_.advertised)
                                                     .Num("lease-ttl", options_.resolver_ttl_s);
                                                 ScheduleRenewal(lease);
                                               });
}

// Schedules the next renewal of the lease that keeps this proxy's registration key alive.
// LeaseKeepAlive is a streaming method, but the renewal is sent as a unary call, because it has
// only one request and one response.
void ProxyDirectory::ScheduleRenewal(int64_t lease) {
  const auto done = [this, lease](const StatusOr<Buffer>& response) {
    etcdserverpb::LeaseKeepAliveResponse renewed;
    if (const Status status = ParseResponse(response, &renewed); !status.ok()) {
      return RegisterAgain(status);
    }
    renewed.ttl() > 0 ? ScheduleRenewal(lease) : RegisterAgain(NotFound("the lease has expired"));
  };
  const std::chrono::nanoseconds ttl =
      std::chrono::seconds(std::min<int64_t>(options_.resolver_ttl_s, 3600));
  registration_timer_.Set(ttl / 3, [this, lease, done] {
    etcdserverpb::LeaseKeepAliveRequest request;
    request.set_id(lease);
    registration_call_ =
        context_.upstream.Unary(OwnCall("Lease/LeaseKeepAlive"), wire::Serialize(request), done);
  });
}

void ProxyDirectory::RegisterAgain(const Status& why) {
  MS_LOG(kWarn, "creating a new session to rejoin").Error(Message(why));
  registration_timer_.Set(std::chrono::seconds(1), [this] { Register(); });
}

}  // namespace mainstay::proxy
