// RequestChecker checks that no request is applied twice, and that no refused request is applied.
// It examines the Raft log, so it also covers requests that change nothing the second time, such as
// deletes and guarded transactions, and the requests that members make themselves.
//
// Limits      It learns the log from append messages, so it sees nothing in a cluster of one member.
//             It ignores membership changes, which a member may safely propose twice.
#pragma once

#include <cstdint>
#include <map>
#include <string_view>
#include <tuple>
#include <utility>

#include "raft/types.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

class RequestChecker {
 public:
  // What both a client and the log know about a request: the member that took it, that member's
  // wall time, and a checksum of its bytes. Equal requests that arrive together have the same Key.
  using Key = std::tuple<uint64_t, int64_t, uint32_t>;

  explicit RequestChecker(World& world) : world_(world) {}

  // Records that a client hands `request` to `member`, whose clock shows `now`.
  Key OnSubmitted(MemberId member, WallTime now, std::string_view request);
  // Records that the member has promised never to apply one submitted request.
  void OnRefused(const Key& key);
  // Records the entries of an append message. Ignores other messages.
  void OnSent(const raft::Message& message);
  // Checks the entries up to `last`, which a member has applied.
  void OnApplied(raft::EntryId last);

 private:
  struct Sent {
    Term previous_term;
    Buffer request;  // Empty unless the entry holds a request.
  };
  struct Counts {
    int submitted = 0, refused = 0, applied = 0;
    Index applied_at{};
  };
  void CheckEntry(Index index, const Buffer& request);
  void CheckRefusals(const Counts& counts);

  World& world_;
  Index checked_;
  std::map<std::pair<Index, Term>, Sent> sent_;  // The entries after `checked_`.
  // The index of each applied request. Its ID alone can recur after a jump of the wall clock.
  std::map<std::pair<uint64_t, Key>, Index> applied_;
  std::map<Key, Counts> counts_;
};

}  // namespace mainstay::sim
