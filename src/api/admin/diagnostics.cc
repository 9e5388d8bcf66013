// Implements Admin.Diagnostics.
#include <utility>

#include "api/admin/fanout.h"
#include "api/admin/service.h"
#include "api/admin/status_source.h"
#include "proto/mainstay/diagnostics.pb.h"

namespace mainstay::api::admin {
namespace {

void Diagnostics(const CallPtr& call, const DiagnosticsRequest& asked) {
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

void DiagnosticsPart(Service& admin, const DiagnosticsRequest& asked, PartDone done) {
  if (admin.source() == nullptr) {
    return done(absl::UnimplementedError("does not collect diagnostics"));
  }
  const auto collect = [&admin, asked]() -> StatusOr<std::string> {
    MemberDiagnostics part;
    admin.source()->FillDiagnostics(asked, part);
    return part.SerializeAsString();
  };
  RunPartInPool(admin.services(), collect, std::move(done));
}

}  // namespace

void AddDiagnosticsMethods(Service& admin) {
  admin.Add("Diagnostics", When::kAlways, Diagnostics, DiagnosticsPart);
}

}  // namespace mainstay::api::admin
