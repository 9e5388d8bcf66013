// reserve.h explains the reserve, and the terms "history" and "growth".
#include "member/admission/reserve.h"

#include <algorithm>
#include <utility>

#include "absl/hash/hash.h"

#include "base/common/fault_injection.h"
#include "member/admission/key_levels.h"

namespace mainstay::member {
namespace {

// Each write needs memory in the account. Charging at least this much bounds the number of writes,
// and so that memory, even if the writes are tiny.
constexpr int64_t kReserveWriteBytesMin = 256;
// A write must leave free a quarter of what each of its levels has taken. A flood of keys in
// "/registry/leases/a/" shares three levels, so it stops at 4/7 of the part. A key in namespace "b"
// shares two of those levels, and still finds 1/7. A lower ratio would stop the flood earlier, but
// would also leave more of the part unused when all writes are legitimate.
constexpr int64_t kTakenToSparedRatio = 4;

}  // namespace

void ReservePart::Account::Add(const Levels& levels, int64_t bytes) {
  total += bytes;
  for (const size_t level : levels) {
    int64_t& sum = by_level[level];
    sum += bytes;
    if (sum == 0) {
      by_level.erase(level);
    }
  }
}

int64_t ReservePart::Account::Of(size_t level) const {
  const auto found = by_level.find(level);
  return found == by_level.end() ? 0 : found->second;
}

ReservePart::Levels ReservePart::HashLevels(std::string_view key) {
  Levels hashes;
  for (const std::string_view level : LevelsOf(key)) {
    hashes.push_back(absl::HashOf(level));
  }
  return hashes;
}

int64_t ReservePart::RoomFor(std::string_view key, int64_t size) const {
  MS_PLANT(kReservePerKey,
           return size - history_.Of(absl::HashOf(key)) - growth_.Of(absl::HashOf(key)));
  int64_t room = size - history_.total - growth_.total;
  for (const size_t level : HashLevels(key)) {
    room -= (history_.Of(level) + growth_.Of(level)) / kTakenToSparedRatio;
  }
  return room;
}

void ReservePart::Take(const SpaceClaim& claim, int64_t revision) {
  Levels levels = HashLevels(claim.key);
  const int64_t bytes = std::max(claim.bytes, kReserveWriteBytesMin);
  // A write that replaces nothing leaves no history, so its rounded-up size is all growth.
  const int64_t growth = claim.growth >= claim.bytes ? bytes : claim.growth;
  growth_.Add(levels, growth);
  history_.Add(levels, bytes - growth);
  uncompacted_growth_ += growth;
  writes_.push_back({std::move(levels), revision, bytes - growth, growth});
}

int64_t ReservePart::ReleasableBytes(int64_t grown) const {
  // Growth that was charged but is not in the store comes back too, once its write is compacted.
  // Only the uncompacted part of it counts, because Release() gives back the rest without a new
  // compaction.
  return history_.total + std::clamp<int64_t>(growth_.total - grown, 0, uncompacted_growth_);
}

void ReservePart::Release(int64_t revision, int64_t grown) {
  for (; !writes_.empty() && writes_.front().revision <= revision; writes_.pop_front()) {
    history_.Add(writes_.front().levels, -writes_.front().history_bytes);
    uncompacted_growth_ -= writes_.front().growth_bytes;
  }
  // Growth is charged before the proposal, but a write can fail, or its key can be deleted later.
  // Such writes would keep their share for good, so the account shrinks to the real growth. The
  // writes that are not compacted yet keep their charge, because a deleted value still takes space.
  //
  // It is not known whose growth is gone, so all levels shrink alike. Steps of less than an eighth
  // are skipped, because each step visits all levels.
  const int64_t kept = grown + uncompacted_growth_;
  if (kept < growth_.total - growth_.total / 8) {
    for (auto& [level, bytes] : growth_.by_level) {
      bytes = bytes * kept / growth_.total;
    }
    absl::erase_if(growth_.by_level, [](const auto& level) { return level.second == 0; });
    growth_.total = kept;
  }
}

}  // namespace mainstay::member
