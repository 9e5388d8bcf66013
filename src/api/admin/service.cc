#include "api/admin/service.h"

#include <memory>

#include "api/admin/fanout.h"
#include "member/context/peer_routes.h"
#include "proto/mainstay/admin.pb.h"

namespace mainstay::api::admin {

Service::Service(Services& services, const StatusSource* source)
    : services_(services),
      source_(source),
      builder_(services.methods(), "Admin", AdminFile::descriptor()),
      status_(services.server(), source),
      samples_(services.server(), services.clock()) {
  AddQuotaMethods(*this);
  AddUsageMethods(*this);
  AddHistoryMethods(*this);
  AddLeaseMethods(*this);
  Add("ClusterStatus", When::kAlways, [this](const CallPtr& call, const ClusterStatusRequest&) {
    const auto response = std::make_shared<ClusterStatusResponse>();
    const auto respond = [response](const CallPtr& c, member::Reply&&) { ReplyWith(c, *response); };
    status_.Collect(response, RespondTo(call, respond));
  });
  AddDiagnosticsMethods(*this);
  AddTrafficMethods(*this);
  AddClientMethods(*this);
  AddBackupMethods(*this);
}

void Service::AddPart(Method& method, PartFn part) {
  method.part = std::move(part);
  transport::Route route = kPartRoute;
  route.path = part_paths_.emplace_back(route.path + std::string(method.name)).c_str();
  const auto serve = [this, &method](member::PeerCall call) {
    PartDone done = [respond = std::move(call.respond)](StatusOr<std::string> encoded) mutable {
      if (encoded.ok()) {
        return respond({kHttpOk, transport::kProtobufBody, *std::move(encoded)});
      }
      respond({absl::IsUnimplemented(encoded.status()) ? kHttpNotFound : kHttpInternalError,
               "text/plain", std::string(Message(encoded.status()))});
    };
    if (!method.served_without_store() && !server().store_ok()) {
      return done(absl::UnavailableError("has a faulty store"));
    }
    method.part(call.request.body, std::move(done));
  };
  server().peer_routes().Add(route, member::PeerRoutes::Needs::kNothing, serve);
}

}  // namespace mainstay::api::admin
