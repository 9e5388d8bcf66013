// One question to several members at once.
//
// Threads  AskMembers(): any. `then` once, with all answers by member, on the thread of the last
//          one; at once if `members` is empty.
// Errors   A member that does not answer comes with its error.
#pragma once

#include <chrono>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "member/transport/peers.h"

namespace mainstay::server {

struct MemberAnswer {
  MemberId member;
  StatusOr<transport::CallAnswer> answer;
};

void AskMembers(transport::Peers& peers,
                const std::vector<MemberId>& members,
                const transport::Call& call,
                std::chrono::nanoseconds timeout,
                absl::AnyInvocable<void(std::vector<MemberAnswer>)> then);

}  // namespace mainstay::server
