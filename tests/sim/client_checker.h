// sim::Ledger: what clients have asked for and been told, held against the History.
//
// Checks  Every value names the write that made it: a write is in the history once at most, and
// never
//         when it was refused. Whoever asks for a linearizable answer must get one that is as new
//         as all that anybody had seen when he asked.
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

  // A value that no other write has, of about `size` bytes.
  std::string NewValue(size_t size);
  // The write with this value was refused: it must never be seen.
  void Refused(std::string_view value);

  // The newest revision that some client knows of.
  int64_t seen() const { return seen_; }
  // A linearizable answer of `revision` to a question asked when `seen_before` was known.
  void CheckFresh(std::string_view what, const Response& response, int64_t seen_before);
  // False, and a violation: the answer names a revision that the history does not have.
  bool CheckKnown(std::string_view what, const Response& response);
  // The records found are those of the history at `at`.
  void CheckRange(
      std::string_view key, std::string_view end, int64_t at, int64_t limit, const Response& response);
  bool Same(const Buffer& record, const History::Version& version) const;

  // Writes acknowledged: what a run was good for.
  uint64_t acknowledged = 0;
  uint64_t reads = 0;

 private:
  struct Write {
    int64_t revision = 0;  // 0 = not seen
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
