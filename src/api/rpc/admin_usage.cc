// Implements Admin.Usage and Admin.HotKeys (admin.h). Every member applies all writes, so this member's
// store stands for the whole cluster.
#include <memory>
#include <utility>

#include "fmt/format.h"

#include "api/rpc/admin.h"
#include "api/rpc/protobuf.h"
#include "member/space/usage_report.h"

namespace mainstay::rpc::admin {
namespace {

// Checks a request for a report about a prefix, and responds with `report(request, server, clock)`, which
// runs on the worker pool.
template <class Request, class Response, class Report>
void ServePrefixReport(const CallPtr& call, const Buffer& bytes, Report report) {
  Request request;
  if (!Permitted(call, server::Access::kAdmin) || !ParseRequest(call, bytes, &request)) {
    return;
  }
  if (request.prefix().size() > server::kGroupPrefixBytesMax) {
    return call->Finish(
        {Code::kInvalidArgument,
         fmt::format("mainstay: a prefix may have at most {} bytes; use a shorter one",
                     server::kGroupPrefixBytesMax)});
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
        (*response)->set_member(server::PrintablePrefix(ServerOf(*call).options().name));
        ReplyWith(call, **response);
      });
}

}  // namespace

void Usage(const CallPtr& call, Buffer request) {
  ServePrefixReport<UsageRequest, UsageResponse>(
      call, request,
      [](const UsageRequest& asked, const server::Server& server, const Clock& clock) {
        UsageResponse response =
            server::ReportUsage(asked, server.View(), server.space().samples(), clock);
        response.set_quota_bytes(server.options().quota_bytes());
        return response;
      });
}

void HotKeys(const CallPtr& call, Buffer request) {
  ServePrefixReport<HotKeysRequest, HotKeysResponse>(
      call, request,
      [](const HotKeysRequest& asked, const server::Server& server, const Clock& clock) {
        return server::FindHotKeys(asked, server.View(), server.space().samples(), clock);
      });
}

}  // namespace mainstay::rpc::admin
