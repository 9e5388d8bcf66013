// CostTable sums the CPU time and traffic of each client in a fixed amount of memory, so that the
// server log can name the most expensive clients. When the table is full, cheap entries are
// evicted.
//
// An entry is identified by the client's host, the user, the method, the key group, and whether the
// calls use ranges or single keys. A key group is the first two path components of a key, such as
// "/registry/pods/". The port is ignored, so a client that reconnects for each request still has a
// single entry.
//
// Invariants  I1 An entry never reports more usage than its client caused.
//             I2 The table consists of hash sets of eight entries. A new entry replaces the
//                cheapest entry of its set and inherits that entry's weight. A client that causes
//                more than an eighth of its set's cost therefore always has an entry.
// Threads     CostTable is not thread-safe. Each event loop has its own table.
// Limits      The table holds 512 entries. After 256 entries have been created, all further key
//             groups of a client share one entry.
// Sources     I2 is the Space-Saving algorithm of Metwally, Agrawal and El Abbadi (2005).
#pragma once

#include <chrono>
#include <cstdint>
#include <string_view>
#include <vector>

#include "api/rpc/call_trace.h"

namespace mainstay::rpc {

// Returns the CPU time of `usage`: the measured time plus an estimate for socket I/O, which cannot
// be measured per call.
std::chrono::nanoseconds ProcessorTime(const CallUsage& usage);

// One entry of a CostTable.
struct ClientCost {
  // Adds the usage `used` to this entry. `votes` is the weight of `other.address` in the majority
  // vote for `subject.address`.
  void Add(const CallSubject& other, const CallUsage& used, std::chrono::nanoseconds votes);

  uint64_t id = 0;
  std::string_view method{};
  // `subject.prefix` is the common prefix of all keys. `subject.address` is the connection that
  // caused more than half of the cost, if there is such a connection. It is found with the
  // Boyer-Moore majority vote, whose counter is `address_lead`.
  CallSubject subject{};
  std::chrono::nanoseconds address_lead{0};
  bool several_connections = false;
  CallUsage usage{};
  std::chrono::nanoseconds inherited{0};  // The weight of the entry that this entry evicted (I2).
};

class CostTable {
 public:
  // Adds `usage` to the entry for this method and subject. Methods are compared by address, so the
  // same method must always be passed as the same string, and that string must outlive the entries.
  void Charge(std::string_view method, const CallSubject& subject, const CallUsage& usage);
  bool empty() const { return made_ == 0; }
  // Returns all entries and empties the table.
  std::vector<ClientCost> Drain();

 private:
  static constexpr size_t kSets = 64, kWays = 8;

  ClientCost* Find(uint64_t id);
  ClientCost& MakeEntry(uint64_t id);

  // `ids_[i]` is the ID of `entries_[i]`, or 0 if that entry is unused. The IDs are stored
  // separately so that a lookup touches little memory.
  std::vector<uint64_t> ids_ = std::vector<uint64_t>(kSets * kWays);
  std::vector<ClientCost> entries_ = std::vector<ClientCost>(kSets * kWays);
  size_t made_ = 0;
};

// Merges the entries of several tables, and returns them sorted by CPU time in descending order.
std::vector<ClientCost> RankCosts(const std::vector<ClientCost>& entries);

}  // namespace mainstay::rpc
