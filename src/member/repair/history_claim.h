// A history is one unbroken sequence of committed writes. A restore or --force-new-cluster starts a
// new history. A claim is what a member tells a peer about its history. This file defines claims
// and the rules that decide whether two claims conflict.
//
// If both members know their history ID, only the IDs are compared. The other rules apply if at
// least one member has no ID yet.
//
// Threads     All functions are pure and thread-safe.
// Sources     "Histories" in docs/internals/peer-protocol.md, and decision D100.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/common/history.h"

namespace mainstay::server {

// Whether a member has served in a history, which means that it has published its client URLs.
enum class Service : uint8_t {
  kUnknown,  // There is no evidence either way.
  kServed,  // The member has served, or it was removed.
  kNever,  // The member has not served, although a quorum has.
};

// What a member (the sender) tells a peer (the receiver) about its history.
struct HistoryClaim {
  History history;
  // True if the sender was restored and has never proposed its client URLs. See
  // StoredHistory::unused.
  bool unused = false;
  // True if the sender has no history ID yet and will derive one from the Raft log.
  bool awaits_id = false;
  // True if the sender's state shows that the sender has served, that is, published its client
  // URLs.
  bool served = false;
  // Whether the receiver has served, according to the sender's state.
  Service receiver = Service::kUnknown;
  // The revision of the sender's store. 0 means unknown.
  int64_t revision = 0;
};

// Encodes `claim` as one line of JSON.
std::string EncodeClaim(const HistoryClaim& claim);
// Parses the result of EncodeClaim(). Returns nullopt if `text` is malformed.
std::optional<HistoryClaim> DecodeClaim(std::string_view text);

// Returns why two members belong to different histories, or an empty string if nothing shows that
// they do. Each claim must be addressed to the other member. The result is symmetric.
std::string_view HistoryConflict(const HistoryClaim& a, const HistoryClaim& b);

// Returns a description for operators, such as
// "history 00c0ffee00c0ffee, restored from a snapshot of revision 102 with checksum 5f3a9c01".
std::string DescribeHistory(const History& history);

}  // namespace mainstay::server
