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
//             I2 The table is set-associative, with eight entries per set. A new entry evicts
//                the entry of its set that has the lowest weight. An entry's weight is its own
//                CPU time plus the weight of the entry that it evicted. A client that causes
//                more than an eighth of its set's cost therefore always has an entry.
// Threads     CostTable is not thread-safe. Each event loop has its own table.
// Limits      The table holds 512 entries. Once it is half full, it creates no more entries for
//             individual key groups. A client's calls on new key groups then share one entry.
// Sources     I2 is the Space-Saving algorithm of Metwally, Agrawal and El Abbadi (2005).
#pragma once

#include <chrono>
#include <cstdint>
#include <string_view>
#include <vector>

#include "api/rpc/call_trace.h"

namespace mainstay::api {

// Returns the CPU time that the calls in `usage` have cost. It is the measured time plus an
// estimate for socket I/O, which cannot be measured per call.
std::chrono::nanoseconds ProcessorTime(const CallUsage& usage);

// One entry of a CostTable: the resources that one client has used with one RPC method and one
// group of keys.
struct ClientCost {
  // Adds the CPU time and traffic in `used` to this entry. `other` names the client connection and
  // the keys that caused this usage.
  //
  // A client can have several connections, but the entry has space for only one address. A
  // Boyer-Moore majority vote keeps the address that causes most of the CPU time. `votes` is the
  // CPU time to count for `other.address`.
  void Add(const CallSubject& other, const CallUsage& used, std::chrono::nanoseconds votes);

  uint64_t id = 0;
  std::string_view method{};
  // Identifies the client and the keys that it accessed. If one connection caused more than half of
  // this entry's CPU time, `subject.address` is the address of that connection.
  CallSubject subject{};
  // An entry stores the address of only one of the client's connections, chosen by a Boyer-Moore
  // majority vote. This is the vote's counter. CPU time from `subject.address` raises it, and CPU
  // time from any other address lowers it.
  std::chrono::nanoseconds address_lead{0};
  bool several_connections = false;
  CallUsage usage{};
  // The total CPU time of the evicted entries that previously occupied this table slot. When the
  // table chooses the cheapest entry to evict, it adds `inherited` to each entry's own CPU time.
  // That keeps a new entry from being evicted again immediately.
  std::chrono::nanoseconds inherited{0};
};

class CostTable {
 public:
  // Adds `usage` to the entry for the RPC `method` and for the client and keys in `subject`. Method
  // names are compared by pointer, so always pass the same string object for the same method. The
  // string must outlive the entries.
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

// Merges the entries that were collected from several CostTables. Returns the merged entries, with
// the highest CPU time first.
std::vector<ClientCost> RankCosts(const std::vector<ClientCost>& entries);

}  // namespace mainstay::api
