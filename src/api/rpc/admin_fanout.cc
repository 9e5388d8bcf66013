#include "api/rpc/admin_fanout.h"

#include <iterator>
#include <memory>

#include "fmt/format.h"

#include "member/server/admin_parts.h"

namespace mainstay::rpc {
namespace {

// The requests to other members time out first. The call's own timer therefore only covers this member.
constexpr std::chrono::milliseconds kOwnPartGrace{500};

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
  std::vector<server::AdminPart> parts ABSL_GUARDED_BY(mu);  // The first one is this member's.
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
    std::vector<server::AdminPart> parts;
    {
      MutexLock lock(mailbox->mu);
      parts = mailbox->parts;
    }
    std::ranges::sort(parts, {}, &server::AdminPart::member);
    const Call::Work work(*call);
    std::exchange(then, nullptr)(std::move(parts));
  }

  CallPtr call;
  absl::AnyInvocable<void(std::vector<server::AdminPart>)> then;
  const std::shared_ptr<PartMailbox> mailbox = std::make_shared<PartMailbox>();
};

}  // namespace

void CollectParts(const CallPtr& call,
                  std::string_view request,
                  absl::AnyInvocable<void(std::vector<server::AdminPart>)> then) {
  if (request.size() > kPartRequestBytesMax) {
    return call->Finish({Code::kInvalidArgument,
                         fmt::format("mainstay: the request is larger than {} bytes; use a shorter "
                                     "key or prefix",
                                     kPartRequestBytesMax)});
  }
  server::Server& server = ServerOf(*call);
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
    mailbox->parts.push_back(
        {.member = server::DisplayName(*server.Members(), server.Header().member_id),
         .problem = "did not finish in time"});
  }
  call->After(kPartTimeout + kOwnPartGrace, [collection] { collection->Finish(); });
  server.AskOtherMembers(call->method().name, request, kPartTimeout,
                         [mailbox](std::vector<server::AdminPart> parts) {
                           MutexLock lock(mailbox->mu);
                           std::ranges::move(parts, std::back_inserter(mailbox->parts));
                           mailbox->Arrived();
                         });
  call->method().part(call->loop().services(), request, [mailbox](StatusOr<std::string> part) {
    MutexLock lock(mailbox->mu);
    mailbox->parts.front().problem = Message(part.status());
    mailbox->parts.front().message = std::move(part).value_or("");
    mailbox->Arrived();
  });
}

bool ParsePartRequest(std::string_view bytes,
                      google::protobuf::Message* request,
                      server::AdminPartDone& done) {
  if (request->ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
    return true;
  }
  done(absl::InvalidArgumentError("cannot read the request"));
  return false;
}

void RunPartInPool(Services& services,
                   absl::AnyInvocable<StatusOr<std::string>()> work,
                   server::AdminPartDone done) {
  const auto shared = std::make_shared<server::AdminPartDone>(std::move(done));
  if (!services.long_response_pool().TrySubmit(
          [work = std::move(work), shared]() mutable { (*shared)(work()); })) {
    (*shared)(absl::ResourceExhaustedError("is overloaded"));
  }
}

}  // namespace mainstay::rpc
