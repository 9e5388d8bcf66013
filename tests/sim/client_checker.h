// ClientChecker compares what the simulated clients observe with the History.
//
// Every written value carries a unique number. The checker uses it to verify that a write is
// applied at most once, and that a refused write is never applied.
//
// The checker also verifies linearizability. Revisions already order all writes, so no search is
// needed. A linearizable response must be at least as new as every revision that any client had
// seen when the request was sent.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "tests/sim/client_network.h"
#include "tests/sim/history.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

class ClientChecker {
 public:
  ClientChecker(World& world, History& history);

  // Returns a unique value, padded to `size` bytes.
  std::string NewValue(size_t size);
  // Records that the write of `value` was refused. The run fails if that write is ever applied.
  void Refused(std::string_view value);

  // Returns the newest revision that any client has seen.
  int64_t seen() const { return seen_; }
  // Checks that the revision of a linearizable response is at least `seen_before`. Pass the value
  // that seen() had when the request was sent. `what` names the operation in the failure message.
  void CheckFresh(std::string_view what, const Response& response, int64_t seen_before);
  // Checks that the response's revision has been committed, and records it as seen by a client.
  // Returns false if the check fails.
  bool CheckKnown(std::string_view what, const Response& response);
  // Checks that a range response matches the recorded History at revision `at`. A `limit` of 0
  // means no limit.
  void CheckRange(std::string_view key,
                  std::string_view end,
                  int64_t at,
                  int64_t limit,
                  const Response& response);

  // Counts of acknowledged writes and checked reads, for the summary of a run.
  uint64_t acknowledged = 0;
  uint64_t reads = 0;

 private:
  struct Write {
    int64_t revision = 0;  // Zero until the write has been applied.
    bool refused = false;
  };
  void OnCommit(int64_t revision, const Commit& commit);
  static std::optional<uint64_t> NumberOf(std::string_view value);

  World& world_;
  History& history_;
  uint64_t next_number_ = 1;
  std::unordered_map<uint64_t, Write> writes_;
  int64_t seen_ = 1;
};

}  // namespace mainstay::sim
