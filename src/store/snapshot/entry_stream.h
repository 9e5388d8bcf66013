// The buckets and pairs of a snapshot, one after the other, with a checksum behind them: what one
// Mainstay sends to another, because it can be read as it arrives.
//
// Invariants  Measuring gives the same size as writing. The reader trusts nothing, and passes on
//             only buckets and keys that ascend.
// Threads     One at a time.
// Errors      DataLoss, saying what is wrong. A reader is of no use after an error.
// Limits      The reader holds the last piece and what has arrived of one pair.
// Sources     docs/peer-protocol.md, "Snapshots".
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "base/common/status.h"

namespace mainstay::snapshot {

// Is used as a BoltWriter is.
class EntryStreamWriter {
 public:
  // Appends to `out`, which the caller may empty at any time.
  explicit EntryStreamWriter(std::string* out) : out_(out) {}
  // Only measures.
  EntryStreamWriter() = default;

  void BeginBucket(std::string_view name) { Add({}, name); }
  void Add(std::string_view key, std::string_view value);
  void AddSizeOnly(std::string_view key, size_t value_bytes);
  void EndBucket() {}
  // Returns the size of the whole stream.
  uint64_t Finish();

 private:
  std::string* const out_ = nullptr;
  uint64_t bytes_ = 0;
  uint32_t crc_ = 0;
};

class EntryStreamReader {
 public:
  using Visitor =
      std::function<Status(std::string_view bucket, std::string_view key, std::string_view value)>;
  // A longer pair is refused as soon as its head has arrived.
  EntryStreamReader(Visitor visit, uint64_t pair_bytes_max)
      : visit_(std::move(visit)), pair_bytes_max_(pair_bytes_max) {}

  // The next bytes, cut anywhere. What was visited counts only once Finish() has said OK.
  Status Feed(std::string_view bytes);
  Status Finish() const;

 private:
  Status Take(std::string_view key, std::string_view value);

  const Visitor visit_;
  const uint64_t pair_bytes_max_;
  std::string unread_;
  std::string bucket_, last_key_;
  uint32_t crc_ = 0;
  bool ended_ = false;  // only the checksum follows
};

}  // namespace mainstay::snapshot
