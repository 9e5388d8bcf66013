// AdminParts carries Admin methods between members, so that one request can cover the whole cluster.
// Each member computes its own part of the response, such as the list of its client connections.
//
// Role        The RPC layer uses this class through Server (see api/rpc/admin_fanout.h). PeerCalls passes
//             it the requests of the other members.
// Threads     All methods are thread-safe and do not block.
// Limits      The peer transport limits the number and the size of the requests and responses.
// Sources     docs/internals/peer-protocol.md.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/common/mutex.h"
#include "member/server/server.h"
#include "member/transport/peers.h"

namespace mainstay::server {

// A POST to this peer path, followed by the name of an Admin method, returns the member's part.
inline constexpr transport::Route kAdminPartRoute{"POST", "/mainstay/admin/",
                                                  transport::kProtobufBody};

// Returns the name of the member `id` in printable ASCII, or its ID in hexadecimal if it has no name.
std::string DisplayName(const membership::View& cluster, MemberId id);

class AdminParts {
 public:
  AdminParts(const Server& server, transport::Peers& peers) : server_(server), peers_(peers) {}

  // Implements Server::AskOtherMembers().
  void Ask(std::string_view method,
           std::string_view request,
           std::chrono::nanoseconds timeout,
           absl::AnyInvocable<void(std::vector<AdminPart>)> then);
  // Implements Server::SetAdminPartHandler().
  void SetHandler(AdminPartHandler handler);
  // Responds to another member's request. REQUIRES: call.path matches kAdminPartRoute.
  void Serve(const transport::Call& call, absl::AnyInvocable<void(transport::CallResponse)> done);

 private:
  const Server& server_;
  transport::Peers& peers_;
  Mutex mu_;
  AdminPartHandler handler_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::server
