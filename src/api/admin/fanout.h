// Lets an Admin method cover the whole cluster from one endpoint.
//
// Such a method has two functions. Its part (Method::part) computes what one member knows. Its handler
// calls AskAllMembers() and merges the parts into the response.
//
// Threads     AskAllMembers() and its callback run on the call's event loop. A part is called on any
//             thread and must not block. RunPartInPool() moves slow work to a worker pool.
// Errors      A member that fails, runs etcd or is late does not fail the call. It is reported as missing.
// Limits      A request may have kPartRequestBytesMax bytes. A call waits for kPartTimeout. A member
//             runs 32 such calls at once, and fails further ones with kTooManyRequests.
#pragma once

#include <algorithm>
#include <chrono>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api/rpc/protobuf.h"
#include "member/transport/routes.h"
#include "proto/mainstay/common.pb.h"

namespace mainstay::api::admin {

// A POST to this peer path, followed by the name of an Admin method, returns the member's part.
inline constexpr transport::Route kPartRoute{"POST", "/mainstay/admin/", transport::kProtobufBody};
inline constexpr size_t kPartRequestBytesMax = 60 << 10;
inline constexpr std::chrono::seconds kPartTimeout{2};

// The result of AskAllMembers(). Both lists are sorted by member name.
template <class Part>
struct MemberParts {
  std::vector<std::pair<std::string, Part>> parts;  // Each member's name and its part.
  google::protobuf::RepeatedPtrField<MissingMember> missing;
};

struct EncodedPart {
  std::string member;  // See DisplayName().
  std::string message{};
  // Why the part is missing, such as "does not respond", or empty if `message` is valid.
  std::string problem{};
};

// Like AskAllMembers(), but leaves the parts encoded.
void CollectParts(const CallPtr& call,
                  std::string_view request,
                  absl::AnyInvocable<void(std::vector<EncodedPart>)> then,
                  MemberId only = {});

// Runs the part of the call's method with `request` on every member, including this one. Then invokes
// `then(MemberParts<Part>)`, unless the call has ended. Ends the call with InvalidArgument if the
// request is too large. It uses the call's timer (Call::After()). If `only` is set, no other peer
// is asked.
template <class Part, class Then>
void AskAllMembers(const CallPtr& call,
                   const google::protobuf::Message& request,
                   Then then,
                   MemberId only = {}) {
  CollectParts(
      call, request.SerializeAsString(),
      [then = std::move(then)](const std::vector<EncodedPart>& encoded) mutable {
        MemberParts<Part> all;
        for (const EncodedPart& from : encoded) {
          if (Part part; from.problem.empty() && part.ParseFromString(from.message)) {
            all.parts.emplace_back(from.member, std::move(part));
            continue;
          }
          MissingMember& missing = *all.missing.Add();
          missing.set_name(from.member);
          missing.set_reason(from.problem.empty() ? "sent an unreadable response" : from.problem);
        }
        then(std::move(all));
      },
      only);
}

// Runs `work` on the pool for long responses, and passes its result to `done`. The result is the encoded
// part, or an error whose text continues the member's name. If the pool is full, `done` gets an error.
void RunPartInPool(Services& services,
                   absl::AnyInvocable<StatusOr<std::string>()> work,
                   PartDone done);

// Returns the number of rows for the `limit` field of a request: 100 by default, and at most 10,000.
inline int RowLimit(int32_t requested) {
  return requested <= 0 ? 100 : std::min(requested, 10'000);
}

// Sorts `rows` by `before`, and keeps the first `limit` of them.
template <class Row, class Before>
void KeepFirst(google::protobuf::RepeatedPtrField<Row>& rows, int limit, Before before) {
  std::stable_sort(rows.pointer_begin(), rows.pointer_end(),
                   [&before](const Row* a, const Row* b) { return before(*a, *b); });
  if (rows.size() > limit) {
    rows.DeleteSubrange(limit, rows.size() - limit);
  }
}

}  // namespace mainstay::api::admin
