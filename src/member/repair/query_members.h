// One question to several members at once.
//
// Threads  QueryMembers(): any. `then` once, with all answers by member, on the thread of the last
//          one; at once if `members` is empty.
// Errors   A member that does not answer comes with its error.
#pragma once

#include <chrono>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "member/transport/peers.h"

namespace mainstay::server {

struct MemberResponse {
  MemberId member;
  StatusOr<transport::CallResponse> answer;
};

void QueryMembers(transport::Peers& peers,
                const std::vector<MemberId>& members,
                const transport::Call& call,
                std::chrono::nanoseconds timeout,
                absl::AnyInvocable<void(std::vector<MemberResponse>)> then);

}  // namespace mainstay::server
