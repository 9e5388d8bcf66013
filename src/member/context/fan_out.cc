#include "member/context/fan_out.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/common/mutex.h"

namespace mainstay::member {
namespace {

struct Gather {
  Mutex mu;
  MemberResponses responses ABSL_GUARDED_BY(mu);
  absl::AnyInvocable<void(MemberResponses)> then;
};

}  // namespace

void FanOut(transport::Peers& peers,
            const std::vector<MemberId>& members,
            const transport::Call& call,
            std::chrono::nanoseconds timeout,
            absl::AnyInvocable<void(MemberResponses)> then) {
  // Without a call, no response would ever run `then`.
  if (members.empty()) {
    return then({});
  }
  auto gather = std::make_shared<Gather>();
  gather->then = std::move(then);
  for (const MemberId member : members) {
    peers.SendCall(
        member, call, timeout,
        [gather, member, count = members.size()](StatusOr<transport::CallResponse> result) {
          MemberResponses all;
          {
            MutexLock lock(gather->mu);
            gather->responses.push_back({member, std::move(result)});
            if (gather->responses.size() < count) {
              return;
            }
            all.swap(gather->responses);
          }
          // Sort the responses, so that no decision depends on their arrival order. `then` runs
          // outside the lock, because it is arbitrary code of the caller.
          std::ranges::sort(all, {}, &MemberResponse::member);
          gather->then(std::move(all));
        });
  }
}

}  // namespace mainstay::member
