// Implements Admin.Usage and Admin.HotKeys. Every member applies all writes, so this member's
// store stands for the whole cluster.
#include <memory>
#include <utility>

#include "fmt/format.h"

#include "api/admin/service.h"
#include "api/admin/usage_report.h"
#include "api/rpc/protobuf.h"

namespace mainstay::api::admin {
namespace {

// Checks a request for a report about a prefix, and responds with `report(request, server, clock)`, which
// runs on the worker pool.
template <class Request, class Response, class Report>
void ServePrefixReport(const CallPtr& call, Request request, Report report) {
  if (request.prefix().size() > member::kGroupPrefixBytesMax) {
    return call->Finish(
        {Code::kInvalidArgument,
         fmt::format("mainstay: a prefix may have at most {} bytes; use a shorter one",
                     member::kGroupPrefixBytesMax)});
  }
  // Unknown fields could make the request large while it waits in the pool's queue.
  request.DiscardUnknownFields();
  const auto response = std::make_shared<StatusOr<Response>>();
  InPool(
      call,
      [response, report, request, &services = call->loop().services()] {
        *response = report(request, services.server(), services.clock());
      },
      [call, response] {
        if (!response->ok()) {
          return FinishInternalError(call, response->status());
        }
        (*response)->set_member(member::PrintablePrefix(ServerOf(*call).options().name));
        ReplyWith(call, **response);
      });
}

void Usage(const UsageSamples& samples, const CallPtr& call, const UsageRequest& request) {
  ServePrefixReport<UsageRequest, UsageResponse>(
      call, request,
      [&samples](const UsageRequest& asked, const member::Server& server, const Clock& clock) {
        UsageResponse response = ReportUsage(asked, server.View(), samples, clock);
        response.set_quota_bytes(server.options().quota_bytes());
        return response;
      });
}

void HotKeys(const UsageSamples& samples, const CallPtr& call, const HotKeysRequest& request) {
  ServePrefixReport<HotKeysRequest, HotKeysResponse>(
      call, request,
      [&samples](const HotKeysRequest& asked, const member::Server& server, const Clock& clock) {
        return FindHotKeys(asked, server.View(), samples, clock);
      });
}

}  // namespace

void AddUsageMethods(Service& admin) {
  admin.Add("Usage", When::kReady, [&admin](const CallPtr& call, const UsageRequest& request) {
    Usage(admin.samples(), call, request);
  });
  admin.Add("HotKeys", When::kReady, [&admin](const CallPtr& call, const HotKeysRequest& request) {
    HotKeys(admin.samples(), call, request);
  });
}

}  // namespace mainstay::api::admin
