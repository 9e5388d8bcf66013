// CostTable adds up what clients cost, and keeps the expensive ones when there are too many.
//
// A row stands for one host, user, method and folder ("/registry/pods/"), and for either ranges or
// single keys. The port is left out, so a client that connects for each request still adds up.
//
// Invariants  I1 a row never shows more than its client used.
//             I2 a new row replaces the lightest of its set and inherits that weight, so a client
//                with more than an eighth of its set's cost always has a row.
// Threads     One at a time.
// Limits      512 rows. After 256 have been made, a client's further folders share one row.
// Sources     Metwally, Agrawal and El Abbadi, "Space-Saving" (2005), for I2.
#pragma once

#include <chrono>
#include <cstdint>
#include <string_view>
#include <vector>

#include "api/rpc/call_trace.h"

namespace mainstay::rpc {

// The measured time, and an estimate for the sockets' work, which many calls share.
std::chrono::nanoseconds ProcessorTime(const CallUsage& usage);

struct ClientCost {
  // Adds calls of the same row.
  void Add(const CallSubject& other, const CallUsage& used, std::chrono::nanoseconds votes);

  uint64_t id = 0;
  std::string_view method{};
  // `prefix` is common to all keys. `address` is that of the connection with more than half of the
  // cost, if there is one (Boyer and Moore's majority vote).
  CallSubject subject{};
  std::chrono::nanoseconds address_lead{0};
  bool several_connections = false;
  CallUsage usage{};
  std::chrono::nanoseconds inherited{0};
};

class CostTable {
 public:
  // `method` must outlive the rows, and each method must always come with the same pointer.
  void Charge(std::string_view method, const CallSubject& subject, const CallUsage& usage);
  bool empty() const { return made_ == 0; }
  // Returns the rows and empties the table.
  std::vector<ClientCost> Drain();

 private:
  static constexpr size_t kSets = 64, kWays = 8;

  ClientCost* Find(uint64_t id);
  ClientCost& MakeEntry(uint64_t id);

  // The ids of a set lie together, apart from their rows. An unused row has the id 0.
  std::vector<uint64_t> ids_ = std::vector<uint64_t>(kSets * kWays);
  std::vector<ClientCost> entries_ = std::vector<ClientCost>(kSets * kWays);
  size_t made_ = 0;
};

// Joins the rows of several tables and sorts them, the most expensive first.
std::vector<ClientCost> RankCosts(const std::vector<ClientCost>& entries);

}  // namespace mainstay::rpc
