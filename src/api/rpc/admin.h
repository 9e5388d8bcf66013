// The handlers of the service mainstay.Admin. proto/mainstay/admin.proto documents each method.
//
// Threads     All handlers run on the call's event loop. The parts run on any thread.
#pragma once

#include <string_view>

#include "api/rpc/call.h"
#include "api/rpc/method.h"
#include "base/common/buffer.h"

namespace mainstay::rpc::admin {

void ClusterStatus(const CallPtr& call, Buffer request);
void QuotaSet(const CallPtr& call, Buffer request);
void QuotaDelete(const CallPtr& call, Buffer request);
void QuotaList(const CallPtr& call, Buffer request);
void SpaceStatus(const CallPtr& call, Buffer request);

// admin_usage.cc.
void Usage(const CallPtr& call, Buffer request);
void HotKeys(const CallPtr& call, Buffer request);

// admin_clients.cc. A function whose name ends in "Part" is a PartFn (admin_fanout.h).
void Clients(const CallPtr& call, Buffer request);
void ClientsPart(Services& services, std::string_view request, server::AdminPartDone done);
void KillClient(const CallPtr& call, Buffer request);
void KillClientPart(Services& services, std::string_view request, server::AdminPartDone done);
void Watchers(const CallPtr& call, Buffer request);
void WatchersPart(Services& services, std::string_view request, server::AdminPartDone done);
void SlowRequests(const CallPtr& call, Buffer request);
void SlowRequestsPart(Services& services, std::string_view request, server::AdminPartDone done);

// admin_backups.cc.
void BackupStatus(const CallPtr& call, Buffer request);
void BackupNow(const CallPtr& call, Buffer request);
void BackupList(const CallPtr& call, Buffer request);
void BackupCheck(const CallPtr& call, Buffer request);
void BackupPart(Services& services, std::string_view request, server::AdminPartDone done);

// admin_diagnostics.cc.
void Diagnostics(const CallPtr& call, Buffer request);
void DiagnosticsPart(Services& services, std::string_view request, server::AdminPartDone done);

// admin_history.cc.
void KeyHistory(const CallPtr& call, Buffer request);
void KeyHistoryPart(Services& services, std::string_view request, server::AdminPartDone done);
void RevisionAtTime(const CallPtr& call, Buffer request);
void RevisionAtTimePart(Services& services, std::string_view request, server::AdminPartDone done);

// admin_leases.cc.
void LeaseHolders(const CallPtr& call, Buffer request);
void Locks(const CallPtr& call, Buffer request);
void LeaseUsesPart(Services& services, std::string_view request, server::AdminPartDone done);

}  // namespace mainstay::rpc::admin
