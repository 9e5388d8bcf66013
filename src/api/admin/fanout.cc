#include "api/admin/fanout.h"

#include <memory>

#include "fmt/format.h"

#include "api/admin/cluster_status.h"
#include "member/context/context.h"
#include "member/space/prefix_usage.h"

namespace mainstay::api::admin {
namespace {

// The requests to other members time out first. The call's own timer therefore only covers this member.
constexpr std::chrono::milliseconds kOwnPartGrace{500};

EncodedPart PartFrom(const membership::View& cluster, member::MemberResponse response) {
  EncodedPart part{.member = DisplayName(cluster, response.member)};
  if (!response.result.ok()) {
    part.problem = "does not respond";
  } else if (response.result->status == kHttpOk) {
    part.message = std::move(response.result->body);
  } else if (response.support() == member::Support::kNo) {
    part.problem = "runs etcd";
  } else if (response.result->status == kHttpInternalError && !response.result->body.empty()) {
    part.problem = member::PrintablePrefix(response.result->body);
  } else {
    part.problem =
        "refuses the request with HTTP status " + std::to_string(response.result->status);
  }
  return part;
}

// Receives the parts on any thread, and wakes the event loop when all have arrived.
struct PartMailbox {
  // Reports that this member's part, or the parts of all other members, have been stored.
  void Arrived() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu) {
    if (--outstanding == 0 && loop != nullptr) {
      loop->Post(std::move(wake));
    }
  }

  std::shared_ptr<void> slot;  // See Services::ReserveFanoutSlot().
  Mutex mu;
  Loop* loop ABSL_GUARDED_BY(mu) = nullptr;  // Null once nobody waits for the parts.
  Loop::WorkFn wake ABSL_GUARDED_BY(mu);
  int outstanding ABSL_GUARDED_BY(mu) = 2;
  std::vector<EncodedPart> parts ABSL_GUARDED_BY(mu);  // The first one is this member's.
};

// Collects the parts of one call. Only the call's timer owns this object, so the object is destroyed on
// the event loop. Other threads reach it through its PartMailbox.
struct PartCollection {
  ~PartCollection() {
    MutexLock lock(mailbox->mu);
    mailbox->loop = nullptr;
  }
  void Finish() {
    if (then == nullptr || call->ended()) {
      return;
    }
    std::vector<EncodedPart> parts;
    {
      MutexLock lock(mailbox->mu);
      parts = mailbox->parts;
    }
    std::ranges::sort(parts, {}, &EncodedPart::member);
    const Call::Work work(*call);
    std::exchange(then, nullptr)(std::move(parts));
  }

  CallPtr call;
  absl::AnyInvocable<void(std::vector<EncodedPart>)> then;
  const std::shared_ptr<PartMailbox> mailbox = std::make_shared<PartMailbox>();
};

}  // namespace

void CollectParts(const CallPtr& call,
                  std::string_view request,
                  absl::AnyInvocable<void(std::vector<EncodedPart>)> then,
                  MemberId only) {
  if (request.size() > kPartRequestBytesMax) {
    return call->Finish({Code::kInvalidArgument,
                         fmt::format("mainstay: the request is larger than {} bytes; use a shorter "
                                     "key or prefix",
                                     kPartRequestBytesMax)});
  }
  member::Server& server = ServerOf(*call);
  const auto collection = std::make_shared<PartCollection>();
  collection->call = call;
  collection->then = std::move(then);
  const std::shared_ptr<PartMailbox> mailbox = collection->mailbox;
  mailbox->slot = call->loop().services().ReserveFanoutSlot();
  if (mailbox->slot == nullptr) {
    return FinishError(call, Error::kTooManyRequests);
  }
  {
    MutexLock lock(mailbox->mu);
    mailbox->loop = &call->loop();
    mailbox->wake = [weak = std::weak_ptr(collection)] {
      if (const std::shared_ptr<PartCollection> waiting = weak.lock()) {
        waiting->Finish();
      }
    };
    mailbox->parts.push_back({.member = DisplayName(*server.Members(), server.Header().member_id),
                              .problem = "did not finish in time"});
  }
  call->After(kPartTimeout + kOwnPartGrace, [collection] { collection->Finish(); });
  const std::shared_ptr<const membership::View> cluster = server.Members();
  transport::Call question = CallOf(kPartRoute, std::string(request));
  question.path += call->method().name;
  std::vector<MemberId> peers = cluster->Others(server.context().self);
  std::erase_if(peers, [only](MemberId id) { return only != MemberId() && id != only; });
  member::FanOut(server.context().peers, peers, question, kPartTimeout,
                 [mailbox, cluster](member::MemberResponses responses) {
                   MutexLock lock(mailbox->mu);
                   for (member::MemberResponse& response : responses) {
                     mailbox->parts.push_back(PartFrom(*cluster, std::move(response)));
                   }
                   mailbox->Arrived();
                 });
  call->method().part(request, [mailbox](StatusOr<std::string> part) {
    MutexLock lock(mailbox->mu);
    mailbox->parts.front().problem = Message(part.status());
    mailbox->parts.front().message = std::move(part).value_or("");
    mailbox->Arrived();
  });
}

void RunPartInPool(Services& services,
                   absl::AnyInvocable<StatusOr<std::string>()> work,
                   PartDone done) {
  const auto shared = std::make_shared<PartDone>(std::move(done));
  if (!services.long_response_pool().TrySubmit(
          [work = std::move(work), shared]() mutable { (*shared)(work()); })) {
    (*shared)(absl::ResourceExhaustedError("is overloaded"));
  }
}

}  // namespace mainstay::api::admin
