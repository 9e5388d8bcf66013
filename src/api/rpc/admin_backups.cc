// Implements the Admin methods BackupStatus, BackupNow, BackupList and BackupCheck. They never wait
// for the backup target. See backup/scheduler/admin_responder.h.
#include <utility>

#include "api/rpc/admin.h"
#include "api/rpc/admin_fanout.h"
#include "proto/mainstay/backup.pb.h"

namespace mainstay::rpc::admin {
namespace {

void AskAboutBackups(const CallPtr& call, const BackupPartRequest& request) {
  AskAllMembers<MemberBackups>(call, request, [call](MemberParts<MemberBackups> all) {
    BackupResponse response;
    for (auto& [name, part] : all.parts) {
      part.set_name(name);
      *response.add_members() = std::move(part);
    }
    *response.mutable_missing() = std::move(all.missing);
    ReplyWith(call, response);
  });
}

// Handles a method whose request has a request ID. `field` selects the field of BackupPartRequest
// that carries the request to the members.
template <class Request>
void PollBackupJob(const CallPtr& call,
                   const Buffer& bytes,
                   Request* (BackupPartRequest::*field)()) {
  BackupPartRequest request;
  Request* const asked = (request.*field)();
  if (!Permitted(call, server::Access::kAdmin) || !ParseRequest(call, bytes, asked)) {
    return;
  }
  if (asked->request_id() == 0) {
    return call->Finish(
        {Code::kInvalidArgument, "mainstay: request_id must be a random number other than 0"});
  }
  AskAboutBackups(call, request);
}

}  // namespace

void BackupStatus(const CallPtr& call, Buffer /*request*/) {
  if (Permitted(call, server::Access::kAdmin)) {
    AskAboutBackups(call, BackupPartRequest());
  }
}

void BackupNow(const CallPtr& call, Buffer request) {
  PollBackupJob(call, request, &BackupPartRequest::mutable_now);
}

void BackupList(const CallPtr& call, Buffer request) {
  PollBackupJob(call, request, &BackupPartRequest::mutable_list);
}

void BackupCheck(const CallPtr& call, Buffer request) {
  PollBackupJob(call, request, &BackupPartRequest::mutable_check);
}

void BackupPart(Services& services, std::string_view request, server::AdminPartDone done) {
  BackupPartRequest asked;
  if (!ParsePartRequest(request, &asked, done)) {
    return;
  }
  MemberBackups part;
  part.set_id(services.server().Header().member_id.value());
  if (services.backups() != nullptr) {
    services.backups()(asked, part);
  }
  done(part.SerializeAsString());
}

}  // namespace mainstay::rpc::admin
