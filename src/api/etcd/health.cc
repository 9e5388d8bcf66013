#include "api/etcd/health.h"

#include <memory>
#include <optional>
#include <string>

#include "api/rpc/handler_util.h"
#include "api/rpc/protobuf.h"
#include "api/rpc/service_builder.h"
#include "proto/grpc/health/v1/health.pb.h"

namespace mainstay::api {
namespace {

using grpc::health::v1::HealthCheckRequest;
using grpc::health::v1::HealthCheckResponse;
using Serving = HealthCheckResponse::ServingStatus;

// Returns the health status of `service`. Unlike etcd, which reports SERVING even without a leader,
// this reports NOT_SERVING when the member cannot serve requests.
Serving StatusOf(Call& call, std::string_view service) {
  if (!service.empty()) {
    return HealthCheckResponse::SERVICE_UNKNOWN;
  }
  const bool serving = ServerOf(call).GetHealth().serving && !call.loop().services().starting();
  return serving ? HealthCheckResponse::SERVING : HealthCheckResponse::NOT_SERVING;
}

std::string EncodeStatus(Serving status) {
  HealthCheckResponse response;
  response.set_status(status);
  return response.SerializeAsString();
}

class HealthWatchHandler : public StreamHandler {
 public:
  explicit HealthWatchHandler(Call& call) : call_(call) {}
  void OnMessage(Buffer message) override {
    HealthCheckRequest request;
    if (ParseRequest(call_.shared_from_this(), message, &request)) {
      service_ = request.service();
      Poll();
    }
  }

 private:
  // Sends the status if it has changed, and schedules the next poll after one election timeout.
  void Poll() {
    const Serving status = StatusOf(call_, service_);
    if (status != last_sent_) {
      last_sent_ = status;
      call_.Send(BufferChain(Buffer::Copy(EncodeStatus(status))));
    }
    if (status == HealthCheckResponse::SERVICE_UNKNOWN || call_.ended()) {
      return;
    }
    call_.After(ServerOf(call_).options().election_timeout, [this] { Poll(); });
  }

  Call& call_;
  std::string service_;
  std::optional<Serving> last_sent_;
};

void HealthCheck(const CallPtr& call, const HealthCheckRequest& check) {
  const std::string& service = check.service();
  if (!service.empty()) {
    return call->Finish({Code::kNotFound, "unknown service"});
  }
  call->Reply(BufferChain(Buffer::Copy(EncodeStatus(StatusOf(*call, service)))));
}

std::unique_ptr<StreamHandler> HealthWatch(const CallPtr& call) {
  return std::make_unique<HealthWatchHandler>(*call);
}

void HealthList(const CallPtr& call, const grpc::health::v1::HealthListRequest&) {
  grpc::health::v1::HealthListResponse response;
  (*response.mutable_statuses())[""].set_status(StatusOf(*call, ""));
  ReplyWith(call, response);
}

}  // namespace

void RegisterHealth(MethodRegistry& registry) {
  ServiceBuilder service(registry, "Health", HealthCheckRequest::descriptor(), MetricsFrom::kStart);
  service.Add("Check", HealthCheck, {.who = Who::kAnybody, .when = When::kVoter});
  service.Add("Watch", HealthWatch, {.who = Who::kAnybody, .when = When::kVoter});
  service.Add("List", HealthList, {.who = Who::kAnybody, .when = When::kVoter});
}

}  // namespace mainstay::api
