#include "member/server/admin_parts.h"

#include <utility>

#include "base/common/coding.h"
#include "member/context/fan_out.h"
#include "member/space/prefix_usage.h"

namespace mainstay::server {
namespace {

AdminPart PartFrom(const membership::View& cluster, MemberResponse response) {
  AdminPart part{.member = DisplayName(cluster, response.member)};
  if (!response.result.ok()) {
    part.problem = "does not respond";
  } else if (response.result->status == kHttpOk) {
    part.message = std::move(response.result->body);
  } else if (response.support() == Support::kNo) {
    part.problem = "runs etcd or an older Mainstay";
  } else if (response.result->status == kHttpInternalError && !response.result->body.empty()) {
    part.problem = PrintablePrefix(response.result->body);
  } else {
    part.problem =
        "refuses the request with HTTP status " + std::to_string(response.result->status);
  }
  return part;
}

}  // namespace

std::string DisplayName(const membership::View& cluster, MemberId id) {
  const membership::Member* const member = cluster.Find(id);
  return member != nullptr && member->IsStarted() ? PrintablePrefix(member->name)
                                                  : HexId(id.value());
}

void AdminParts::Ask(std::string_view method,
                     std::string_view request,
                     std::chrono::nanoseconds timeout,
                     absl::AnyInvocable<void(std::vector<AdminPart>)> then) {
  const std::shared_ptr<const membership::View> cluster = server_.Members();
  transport::Call call = CallOf(kAdminPartRoute, std::string(request));
  call.path += method;
  FanOut(peers_, cluster->Others(server_.Header().member_id), call, timeout,
         [cluster, then = std::move(then)](MemberResponses responses) mutable {
           std::vector<AdminPart> parts;
           parts.reserve(responses.size());
           for (MemberResponse& response : responses) {
             parts.push_back(PartFrom(*cluster, std::move(response)));
           }
           then(std::move(parts));
         });
}

void AdminParts::SetHandler(AdminPartHandler handler) {
  MutexLock lock(mu_);
  handler_ = std::move(handler);
}

void AdminParts::Serve(const transport::Call& call,
                       absl::AnyInvocable<void(transport::CallResponse)> done) {
  AdminPartDone respond = [done = std::move(done)](StatusOr<std::string> part) mutable {
    if (part.ok()) {
      return done({kHttpOk, "application/protobuf", *std::move(part)});
    }
    done({absl::IsUnimplemented(part.status()) ? kHttpNotFound : kHttpInternalError, "text/plain",
          std::string(Message(part.status()))});
  };
  MutexLock lock(mu_);
  if (handler_ == nullptr) {
    return respond(absl::UnavailableError("is starting or stopping"));
  }
  handler_(std::string_view(call.path).substr(std::string_view(kAdminPartRoute.path).size()),
           call.body, std::move(respond));
}

}  // namespace mainstay::server
