// ReadRelay passes revision reads (see watch::Hub::OnRevisionRead()) to the members that hold the
// readers' watches. An API server sends its reads to all of its endpoints in turn, but then waits
// for a progress notification from only one of them.
//
// Role        A member whose hub misses reads asks its peers for their topic. The peers then pass on
//             each new revision that is read under that topic. Other reads cause no message.
//             Nothing is repeated, because a loss only delays a notification, and the hub asks again.
// Threads     All methods are thread-safe and do not block.
// Limits      One call to each peer is open at a time, and what arises meanwhile shares the next.
//             Topics and reads beyond kItemsPerCallMax or kWantedMax are dropped.
// Sources     docs/dev/requests.md#follow-up-notifications.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/container/btree_set.h"

#include "base/common/mutex.h"
#include "member/context/context.h"
#include "store/watch/hub.h"

namespace mainstay::member {

class ReadRelay final : public watch::OtherMembers {
 public:
  explicit ReadRelay(const Context& context) : c_(context) {}

  // Asks the other Mainstay members to pass on the reads of `topic`.
  void WantReads(watch::ReadTopic topic) override;
  // Passes `read` to the members that want its topic. Returns true if there are any.
  bool OnRead(watch::RevisionRead read);
  // Handles the body of a call from the member `from`. Returns the reads that it passes on, or
  // nullopt if it is malformed or `from` is not a member.
  std::optional<std::vector<watch::RevisionRead>> Receive(MemberId from, std::string_view body);

  // A peer must ask again after this time, so that a watch that has ended causes no calls forever.
  static constexpr std::chrono::minutes kWantedFor{10};
  // This many topics and as many reads keep a call below 64 KiB. A peer rejects a larger one.
  static constexpr size_t kItemsPerCallMax = 2000;
  static constexpr size_t kWantedMax = 100'000;

 private:
  struct Wanted {
    MonoTime until{0};
    int64_t passed = 0;  // The newest revision that was passed on.
  };
  // What waits for the next call to one peer.
  struct Outbox {
    absl::btree_set<watch::ReadTopic> wanted;
    absl::btree_map<watch::ReadTopic, int64_t> reads;
    bool sending = false;
  };
  // Sends the outbox of `peer`, unless it is empty or a call to that peer is open.
  void Flush(MemberId peer);
  void OnResponse(MemberId peer, bool ok);

  const Context& c_;
  Mutex mu_;
  absl::btree_map<std::pair<watch::ReadTopic, MemberId>, Wanted> wanted_ ABSL_GUARDED_BY(mu_);
  MonoTime next_sweep_ ABSL_GUARDED_BY(mu_){0};  // When expired entries of `wanted_` are removed.
  absl::btree_map<MemberId, Outbox> outboxes_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::member
