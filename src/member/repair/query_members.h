// Sends the same HTTP request to several members in parallel and collects their responses.
#pragma once

#include <chrono>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "member/transport/peers.h"

namespace mainstay::server {

// One member's response, or the error if the member did not respond.
struct MemberResponse {
  MemberId member;
  StatusOr<transport::CallResponse> result;
};

// Sends `call` to all `members` and calls `then` once with their responses, sorted by member ID.
// `then` runs on the thread that receives the last response, or immediately if `members` is empty.
// This function is thread-safe.
void QueryMembers(transport::Peers& peers,
                  const std::vector<MemberId>& members,
                  const transport::Call& call,
                  std::chrono::nanoseconds timeout,
                  absl::AnyInvocable<void(std::vector<MemberResponse>)> then);

}  // namespace mainstay::server
