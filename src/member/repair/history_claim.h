// Defines HistoryClaim, the message in which a member tells a peer which cluster history it belongs
// to, and the rules that decide whether two such messages conflict. A cluster history is one
// unbroken sequence of committed writes. A restore or --force-new-cluster starts a new history.
//
// If both members know their history ID, the rules compare only the IDs. If a member has no ID yet,
// the rules compare the data that the members started from, and which members have published their
// client URLs.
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

// Whether a member has ever served clients in this cluster. Every member publishes its client URLs
// through Raft before it serves, so those URLs are the evidence. A member that has served, but not
// in this cluster, must hold another cluster's data.
enum class Service : uint8_t {
  kUnknown,  // It is not known whether the member has published its client URLs.
  kServed,   // The member has published its client URLs, or was removed from the cluster.
  // The member has never published its client URLs in this cluster. This value is used only if the
  // local member list is recent enough to tell, for example if it has URLs for a quorum of voters.
  kNever,
};

// The message with which two members check that their data comes from the same cluster. The cluster
// ID cannot show that, because it usually stays the same when a cluster is restored from a
// snapshot. The message describes the sender, and what the sender knows about the receiver.
struct HistoryClaim {
  History history;
  // True if the sender was just restored from a snapshot and cannot have served clients yet. A
  // receiver that remembers the sender serving clients must then hold data from before the restore.
  bool unused = false;
  // True if the sender has no `history.id` yet, but will compute it from an upcoming Raft entry.
  // The receiver must then not generate a random ID for the cluster.
  bool awaits_id = false;
  // True if the sender's own member list shows that the sender has published its client URLs.
  bool served = false;
  // Whether the receiver has published its client URLs, as far as the sender knows.
  Service receiver = Service::kUnknown;
  // The revision of the sender's store. 0 means unknown.
  int64_t revision = 0;
  // True if the sender has lost its store or a part of its WAL, and needs a leader to get it back.
  bool recovering = false;
};

// Encodes `claim` as one line of JSON.
std::string EncodeClaim(const HistoryClaim& claim);
// Parses the result of EncodeClaim(). Returns nullopt if `text` is malformed.
std::optional<HistoryClaim> DecodeClaim(std::string_view text);

// Checks whether two members hold data of the same cluster, given the HistoryClaim messages that
// they sent to each other. Returns an empty string if no conflict is found, and otherwise a
// description of the conflict. A typical conflict arises when the operator restores the cluster
// from a snapshot, but one member keeps its old data directory. The order of the arguments does not
// matter.
std::string_view HistoryConflict(const HistoryClaim& a, const HistoryClaim& b);

// Returns a description for operators, such as
// "history 00c0ffee00c0ffee, restored from a snapshot of revision 102 with checksum 5f3a9c01".
std::string DescribeHistory(const History& history);

}  // namespace mainstay::server
