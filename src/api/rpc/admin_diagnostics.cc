// Implements Admin.Diagnostics.
#include <utility>

#include "api/rpc/admin.h"
#include "api/rpc/admin_fanout.h"
#include "proto/mainstay/diagnostics.pb.h"

namespace mainstay::rpc::admin {

void Diagnostics(const CallPtr& call, Buffer request) {
  DiagnosticsRequest asked;
  if (!Permitted(call, server::Access::kAdmin) || !ParseRequest(call, request, &asked)) {
    return;
  }
  AskAllMembers<MemberDiagnostics>(call, asked, [call](MemberParts<MemberDiagnostics> all) {
    DiagnosticsResponse response;
    for (auto& [name, part] : all.parts) {
      part.set_name(name);
      *response.add_members() = std::move(part);
    }
    *response.mutable_missing() = std::move(all.missing);
    ReplyWith(call, response);
  });
}

void DiagnosticsPart(Services& services, std::string_view request, server::AdminPartDone done) {
  DiagnosticsRequest asked;
  if (!ParsePartRequest(request, &asked, done)) {
    return;
  }
  if (services.diagnose() == nullptr) {
    return done(absl::UnimplementedError("does not collect diagnostics"));
  }
  const auto collect = [&services, asked]() -> StatusOr<std::string> {
    MemberDiagnostics part;
    services.diagnose()(asked, part);
    return part.SerializeAsString();
  };
  RunPartInPool(services, collect, std::move(done));
}

}  // namespace mainstay::rpc::admin
