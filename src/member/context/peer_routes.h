// PeerRoutes is the table that passes each call from another member to its handler. The core adds
// its routes in member/server/peer_calls.cc. Libraries beside the core use Server::peer_routes().
//
// Threads     Add() must be called before Server::Start(), because a peer takes a missing route for
//             a missing feature. Afterward the table is constant, and Serve() is thread-safe.
// Ownership   A handler can be called until Server::Stop() has returned.
#pragma once

#include <cstdint>
#include <functional>
#include <string_view>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "member/transport/peers.h"

namespace mainstay::member {

// Returns a plain-text response in the format of Go's http.Error.
transport::CallResponse TextResponse(int status, std::string_view text);

// One call from another member.
struct PeerCall {
  // The member ID in the request's headers, or kNoMember. The ID is not authenticated, so it grants
  // no permission.
  MemberId from;
  transport::Call request;
  // Must be called exactly once, on any thread.
  absl::AnyInvocable<void(transport::CallResponse)> respond;
};

class PeerRoutes {
 public:
  enum class Needs : uint8_t { kNothing, kHealthyStore };
  // Runs on the transport's thread, and must not block.
  using Handler = std::function<void(PeerCall)>;

  // `check_store` returns an error while nothing from the store may be sent to a peer.
  explicit PeerRoutes(std::function<Status()> check_store);

  // REQUIRES: No other route matches the same paths.
  void Add(transport::Route route, Needs needs, Handler handler);
  // Passes `call` to its handler. Responds with status 404 if there is no such route, with 405 if
  // the method is wrong, and with 503 if the route needs a healthy store and there is none.
  void Serve(PeerCall call) const;

 private:
  struct Entry {
    transport::Route route;
    Needs needs;
    Handler handler;
  };
  const std::function<Status()> check_store_;
  std::vector<Entry> entries_;
};

}  // namespace mainstay::member
