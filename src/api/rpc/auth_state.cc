#include "api/rpc/auth_state.h"

#include <chrono>
#include <memory>
#include <optional>
#include <tuple>
#include <utility>

#include "api/rpc/handler_util.h"
#include "member/context/context.h"
#include "member/context/peer_routes.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::api {
namespace {

constexpr transport::Route kAuthStateRoute{"POST", "/mainstay/admin/AuthState",
                                           transport::kProtobufBody};
constexpr std::chrono::milliseconds kAuthStateTimeout{500};

struct AuthState {
  uint64_t revision = 0;
  bool enabled = false;

  // Enabling authentication is the only change that keeps the auth revision.
  bool NewerThan(const AuthState& other) const {
    return std::tie(revision, enabled) > std::tie(other.revision, other.enabled);
  }
};

// Returns true if the member has caught up with the cluster at some time, and has lost nothing
// since.
bool HasCaughtUpOnce(const member::Server& server) {
  const member::HealthInfo health = server.GetHealth();
  if (health.ready) {
    return true;
  }
  const std::shared_ptr<const membership::View> cluster = server.Members();
  const membership::Member* const self = cluster->Find(server.Header().member_id);
  const member::MemberStatus status = server.GetStatus();
  return !health.store_faulty && !health.log_incomplete && self != nullptr &&
         !self->client_urls.empty() && status.raft_applied_index >= status.raft_index;
}

std::optional<AuthState> OwnAuthState(const member::Server& server) {
  // Read the users last, so that they are at least as new as the state that was judged.
  const bool caught_up = HasCaughtUpOnce(server);
  const std::shared_ptr<const auth::View> users = server.Users();
  if (!caught_up && !users->enabled) {
    return std::nullopt;
  }
  return AuthState{users->revision, users->enabled};
}

// Returns true if this is an initial member that waits for its cluster's first election.
bool AwaitsFirstElection(const member::Server& server) {
  const member::HealthInfo health = server.GetHealth();
  const ResponseHeader self = server.Header();
  return !health.store_faulty && !health.log_incomplete && !health.has_leader &&
         self.raft_term <= 1 && server.Members()->Find(self.member_id) != nullptr;
}

bool OwnAuthStateSuffices(const Call& call, const member::MemberResponses& reports) {
  std::optional<AuthState> newest = OwnAuthState(ServerOf(call));
  bool is_own = true;
  for (const member::MemberResponse& report : reports) {
    etcdserverpb::AuthStatusResponse response;
    if (!report.ok() || !response.ParseFromString(report.result->body)) {
      continue;
    }
    const AuthState state{response.authrevision(), response.enabled()};
    if (!newest || state.NewerThan(*newest)) {
      newest = state;
      is_own = false;
    }
  }
  if (newest) {
    return is_own || !newest->enabled;
  }
  // The operator of a cluster that does not form needs to see who is missing. These methods show no
  // more than that.
  const std::string_view method = call.method().name;
  return (method == "Status" || method == "MemberList" || method == "ClusterStatus") &&
         AwaitsFirstElection(ServerOf(call));
}

}  // namespace

void ServeAuthState(member::Server& server) {
  const auto serve = [&server](member::PeerCall call) {
    const std::optional<AuthState> state = OwnAuthState(server);
    if (!state) {
      return call.respond(
          {kHttpInternalError, "text/plain", "does not know whether authentication is enabled"});
    }
    etcdserverpb::AuthStatusResponse response;
    response.set_authrevision(state->revision);
    response.set_enabled(state->enabled);
    call.respond({kHttpOk, transport::kProtobufBody, response.SerializeAsString()});
  };
  server.peer_routes().Add(kAuthStateRoute, member::PeerRoutes::Needs::kNothing, serve);
}

void ConfirmAuthState(const CallPtr& call, absl::AnyInvocable<void()> then) {
  std::shared_ptr<void> slot = call->loop().services().ReserveFanoutSlot();
  if (slot == nullptr) {
    return FinishError(call, Error::kTooManyRequests);
  }
  const auto reports = std::make_shared<member::MemberResponses>();
  auto decide = [reports, then = std::move(then)](const CallPtr& c, member::Reply&&) mutable {
    if (OwnAuthStateSuffices(*c, *reports)) {
      then();
    } else if (!ServerOf(*c).store_ok()) {
      FinishError(c, Error::kStoreFault);
    } else {
      c->Finish({Code::kUnavailable, std::string(kStartingText) +
                                         ", so it cannot check permissions; ask another member"});
    }
  };
  const member::Context& member = ServerOf(*call).context();
  member::FanOut(member.peers, member.Others(), CallOf(kAuthStateRoute), kAuthStateTimeout,
                 [reports, slot = std::move(slot), responder = RespondTo(call, std::move(decide))](
                     member::MemberResponses parts) mutable {
                   *reports = std::move(parts);
                   responder.Send(Error::kOk);
                 });
}

}  // namespace mainstay::api
