#include "rpc/health.h"

#include <memory>
#include <optional>
#include <string>

#include "common/coding.h"
#include "rpc/answer.h"

namespace mainstay::rpc {
namespace {

enum class Serving : uint8_t { kServing = 1, kNotServing = 2, kServiceUnknown = 3 };

// etcd's is SERVING for ever; clients that watch it could use a member that cannot serve them.
Serving StatusOf(const Call& call, std::string_view service) {
  if (!service.empty()) {
    return Serving::kServiceUnknown;
  }
  return ServerOf(call).GetHealth().serving ? Serving::kServing : Serving::kNotServing;
}

// HealthCheckRequest's only field.
bool DecodeService(std::string_view bytes, std::string* service) {
  WireReader r(bytes);
  while (r.Next()) {
    if (r.field() == 1) {
      *service = r.bytes();
    }
  }
  return r.ok();
}

std::string EncodeStatus(Serving status) {
  std::string out;
  AppendVarintField(&out, 1, static_cast<uint64_t>(status));
  return out;
}

class HealthWatchHandler : public StreamHandler {
 public:
  explicit HealthWatchHandler(Call& call) : call_(call) {}
  void OnMessage(Buffer message) override {
    if (!DecodeService(message.view(), &service_)) {
      return FinishMalformed(call_.shared_from_this());
    }
    Look();
  }

 private:
  // Tells the status when it has changed, and looks again once an election timeout.
  void Look() {
    const Serving status = StatusOf(call_, service_);
    if (status != told_) {
      told_ = status;
      call_.Send(BufferChain(Buffer::Copy(EncodeStatus(status))));
    }
    if (status == Serving::kServiceUnknown || call_.ended()) {
      return;
    }
    call_.After(ServerOf(call_).options().election_timeout, [this] { Look(); });
  }

  Call& call_;
  std::string service_;
  std::optional<Serving> told_;
};

}  // namespace

void HealthCheck(const CallPtr& call, Buffer request) {
  std::string service;
  if (!DecodeService(request.view(), &service)) {
    return FinishMalformed(call);
  }
  if (!service.empty()) {
    return call->Finish({Code::kNotFound, "unknown service"});
  }
  call->Reply(BufferChain(Buffer::Copy(EncodeStatus(StatusOf(*call, service)))));
}

std::unique_ptr<StreamHandler> HealthWatch(const CallPtr& call) {
  return std::make_unique<HealthWatchHandler>(*call);
}

void HealthList(const CallPtr& call, Buffer /*request*/) {
  // HealthListResponse{statuses: {"": status}}: an entry without key, value = field 2.
  std::string entry;
  AppendBytesField(&entry, 1, "");
  AppendBytesField(&entry, 2, EncodeStatus(StatusOf(*call, "")));
  std::string response;
  AppendBytesField(&response, 1, entry);
  call->Reply(BufferChain(Buffer::Copy(response)));
}

}  // namespace mainstay::rpc
