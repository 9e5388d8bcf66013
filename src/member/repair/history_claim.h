// What a member tells a peer about its history, and the rules that compare two such claims.
//
// Two members that both know their history ID compare only that. The other rules protect a member
// that has no ID yet, or whose peer has none.
//
// Threads  Any. These are pure functions.
// Sources  docs/peer-protocol.md, "Histories"; docs/decisions.md, D100.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/common/history.h"

namespace mainstay::server {

// Whether a member has served in a history, which means that it has published its client URLs.
enum class Service : uint8_t {
  kUnknown,
  kServed,  // It has served, or it was removed.
  kNever,   // It has not served, although a quorum has.
};

struct HistoryClaim {
  History history;
  // The sender was restored and has never proposed its client URLs (StoredHistory::unused).
  bool unused = false;
  // The sender has no ID yet, and will derive one from the Raft log.
  bool awaits_id = false;
  // The sender's own state shows that the sender has served.
  bool served = false;
  // What the sender's state shows about the receiver.
  Service receiver = Service::kUnknown;
  // The revision of the sender's store. 0 means unknown.
  int64_t revision = 0;
};

// Returns one line of JSON.
std::string EncodeClaim(const HistoryClaim& claim);
// Returns nullopt if `text` is malformed.
std::optional<HistoryClaim> DecodeClaim(std::string_view text);

// Returns why two members belong to different histories, or an empty string if nothing shows that
// they do. Each claim must be addressed to the other member. The result is symmetric.
std::string_view HistoryConflict(const HistoryClaim& a, const HistoryClaim& b);

// Returns a description for operators, such as
// "history 00c0ffee00c0ffee, restored from a snapshot of revision 102 with checksum 5f3a9c01".
std::string DescribeHistory(const History& history);

}  // namespace mainstay::server
