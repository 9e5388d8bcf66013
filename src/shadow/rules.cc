#include "shadow/rules.h"

#include <algorithm>
#include <map>

#include "fmt/format.h"

#include "base/common/check.h"

namespace mainstay::shadow {
namespace {

// Returns how long `bytes` take at `bytes_per_second`.
std::chrono::nanoseconds TimeFor(int64_t bytes, int64_t bytes_per_second) {
  constexpr int64_t kBytesMax = int64_t{1} << 40;  // Keeps a wrong report from overflowing.
  return std::chrono::milliseconds(std::clamp<int64_t>(bytes, 0, kBytesMax) * 1000 /
                                   bytes_per_second);
}

}  // namespace

std::string WhyAnotherHistory(const Position& known, int64_t copied, const Observation& now) {
  if (now.position.cluster_id != known.cluster_id) {
    return fmt::format("the cluster ID has changed from {:x} to {:x}", known.cluster_id,
                       now.position.cluster_id);
  }
  if (const int64_t reached = std::max(known.revision, copied); now.position.revision < reached) {
    return fmt::format("the revision has gone back from {} to {}", reached, now.position.revision);
  }
  // A restore with the same flags keeps the cluster ID, and new writes or --bump-revision can carry
  // the revision past the old one. But a restore begins a new Raft log, and within one log, each
  // revision takes an entry. Behind a proxy, the status can come from a member that lags. That
  // proves nothing.
  const int64_t revisions = now.status_revision - known.revision;
  const bool lags = revisions < 0;
  if (!lags && now.status_index < known.index + static_cast<uint64_t>(revisions)) {
    return fmt::format("revision {} had the Raft index {}, but revision {} has the index {}",
                       known.revision, known.index, now.status_revision, now.status_index);
  }
  if (!lags && now.position.term < known.term) {
    return fmt::format("the Raft term has gone back from {} to {}", known.term, now.position.term);
  }
  return "";
}

bool SharesRaftLog(const Observation& before, const Observation& other, const Observation& after) {
  return before.position.index <= other.status_index && other.position.index <= after.status_index;
}

Tally CountOpinions(uint32_t own,
                    std::span<const Opinion> opinions,
                    const std::set<uint64_t>& voters) {
  Tally tally{.voters = std::ssize(voters)};
  std::set<uint64_t> heard;
  std::map<uint32_t, int64_t> votes;
  for (const Opinion& opinion : opinions) {
    // Two URLs can lead to one member, for example through a proxy.
    if (!heard.insert(opinion.member_id).second) {
      continue;
    }
    ++(opinion.hash == own ? tally.equal : tally.different);
    if (opinion.hash && voters.contains(opinion.member_id) &&
        ++votes[*opinion.hash] > std::max<int64_t>(tally.voters / 2, 1)) {
      tally.majority = opinion.hash;
    }
  }
  tally.is_confirmed = tally.majority == own || (tally.voters == 1 && votes.contains(own));
  return tally;
}

bool CatchUpEndangersMemory(int64_t revisions, int64_t missing_bytes, int64_t size_bytes) {
  // etcd decodes all missing revisions at once, and then needs about three times their size.
  constexpr int64_t kHarmlessBytes = 32 << 20, kHarmlessShare = 16;
  constexpr int64_t kRevisionBytesMax = 10 << 20;  // etcd's largest advised --max-request-bytes.
  const int64_t limit = std::max(kHarmlessBytes, size_bytes / kHarmlessShare);
  return missing_bytes > limit && revisions > limit / kRevisionBytesMax;
}

bool SnapshotIsCheaper(int64_t revisions, int64_t revision_bytes, int64_t size_bytes) {
  // etcd sends a watcher that is behind 1,000 revisions at a time, and reads all missing revisions
  // for each such batch. Reading a byte costs it about a fifth of sending one in a snapshot.
  constexpr double kBatchRevisions = 1000, kReadsPerSentByte = 5;
  const auto count = static_cast<double>(revisions), size = static_cast<double>(size_bytes);
  const double missing_bytes = std::min(count * static_cast<double>(revision_bytes), size);
  const double read_bytes = missing_bytes * (count / kBatchRevisions / 2 + 1);
  return read_bytes > kReadsPerSentByte * size;
}

std::chrono::nanoseconds PauseAfterSnapshots(int attempts, int64_t size_bytes) {
  MS_CHECK(attempts > 0);
  constexpr std::chrono::nanoseconds kShortest = std::chrono::milliseconds(250);
  constexpr std::chrono::nanoseconds kLongest = std::chrono::minutes(30);
  constexpr int kDoublingsMax = 13;  // Enough to get from the shortest pause to the longest.
  const auto first = std::clamp(TimeFor(size_bytes, 8 << 20), kShortest, kLongest);
  return std::min(first * (1 << std::min(attempts - 1, kDoublingsMax)), kLongest);
}

std::chrono::nanoseconds SnapshotTimeout(int64_t size_bytes, int slow_attempts) {
  // If the shadow's host dies, only this deadline ends the transfer. It is therefore as short as a
  // good link allows, and grows only for a link that has proved to be slow.
  constexpr int kDoublingsMax = 3;
  const auto first = std::chrono::seconds(10) + TimeFor(size_bytes, 32 << 20);
  return first * (1 << std::min(slow_attempts, kDoublingsMax));
}

bool EndangersQuota(const Observation& before, int64_t size_bytes, int64_t used_bytes) {
  // If the quota is unknown, assume etcd's default, or its largest advised quota if that is passed.
  constexpr int64_t kDefault = int64_t{2} << 30, kAdvisedMax = int64_t{8} << 30;
  const int64_t assumed = before.size_bytes < kDefault ? kDefault : kAdvisedMax;
  const int64_t quota = before.quota_bytes != 0 ? before.quota_bytes : assumed;
  const auto is_halfway = [quota](int64_t from, int64_t to) {
    return to - from > (quota - from) / 2;
  };
  return before.size_bytes < quota &&
         (is_halfway(before.size_bytes, size_bytes) || is_halfway(before.used_bytes, used_bytes));
}

}  // namespace mainstay::shadow
