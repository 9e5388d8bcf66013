// Sends the same HTTP request to several members in parallel and collects their responses.
#pragma once

#include <chrono>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "member/transport/peers.h"

namespace mainstay::member {

// Whether a member supports a feature or a route.
enum class Support : uint8_t { kNo, kUnknown, kYes };

// One member's response, or the error if the member did not respond.
struct MemberResponse {
  // Returns the HTTP status code, or 0 if the member did not respond.
  int status() const { return result.ok() ? result->status : 0; }
  bool ok() const { return status() == kHttpOk; }
  // Returns the body if ok(), and otherwise an empty string.
  std::string_view body() const { return ok() ? result->body : std::string_view(); }
  // Returns whether the member has the route. etcd and Mainstay both respond to an
  // unknown route with status 404. Any other failure proves nothing.
  Support support() const {
    return ok() ? Support::kYes : status() == kHttpNotFound ? Support::kNo : Support::kUnknown;
  }

  MemberId member;
  StatusOr<transport::CallResponse> result;
};
using MemberResponses = std::vector<MemberResponse>;

// Sends `call` to all `members` and calls `then` once with their responses, sorted by member ID.
// `then` runs on the thread that receives the last response, or immediately if `members` is empty.
// This function is thread-safe.
void FanOut(transport::Peers& peers,
            const std::vector<MemberId>& members,
            const transport::Call& call,
            std::chrono::nanoseconds timeout,
            absl::AnyInvocable<void(MemberResponses)> then);

}  // namespace mainstay::member
