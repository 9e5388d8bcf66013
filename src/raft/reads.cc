// reads.h explains the rounds, and why a response counts for all earlier ones.
#include "raft/reads.h"

#include <utility>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/fault_injection.h"

namespace mainstay::raft {

bool ReadRounds::AddRemote(RemoteRead read, size_t count_max) {
  // Followers repeat their requests, which would pile up on a leader that cannot reach a quorum.
  if (remote_count_ >= count_max) {
    return false;
  }
  ++remote_count_;
  remotes_.push_back(std::move(read));
  return true;
}

size_t ReadRounds::pending() const {
  size_t count = tokens_.size() + remote_count_;
  for (const ReadRound& round : rounds_) {
    count += round.tokens.size();
  }
  return count;
}

void ReadRounds::Start(Index index) {
  MS_CHECK(ready());
  NextId();
  // Each permission is good for one round. Otherwise every later read could start its own round.
  may_overlap_ = false;
  rounds_.push_back({last_id_, index, std::exchange(tokens_, {}), std::exchange(remotes_, {}), {}});
}

void ReadRounds::NextId() {
  ++last_id_;
  MS_PLANT(kReuseReadId, last_id_ = 1);
  age_ticks_ = 0;
}

size_t ReadRounds::CoveredBy(const Buffer& context) const {
  // A heartbeat that was sent while no round was in progress has no ID. Its response confirms
  // nothing, because it may predate the reads.
  if (context.size() != sizeof last_id_) {
    return 0;
  }
  // Compare distances from the newest ID, because IDs may wrap around. An ID that was never issued
  // then counts as older than all rounds.
  const uint64_t distance = last_id_ - LoadBE64(context.view().data());
  size_t count = 0;
  while (count < rounds_.size() && last_id_ - rounds_[count].id >= distance) {
    ++count;
  }
  return count;
}

bool ReadRounds::Ack(MemberId from, const Buffer& context) {
  const size_t count = CoveredBy(context);
  for (size_t i = 0; i < count; ++i) {
    rounds_[i].acks[from] = true;
  }
  return count > 0;
}

ReadRound ReadRounds::Finish() {
  MS_CHECK(!rounds_.empty());
  ReadRound done = std::move(rounds_.front());
  rounds_.pop_front();
  remote_count_ -= done.remotes.size();
  return done;
}

std::vector<uint64_t> ReadRounds::Abandon() {
  std::vector<uint64_t> tokens = std::exchange(tokens_, {});
  for (; !rounds_.empty(); rounds_.pop_back()) {
    tokens.insert(tokens.begin(), rounds_.back().tokens.begin(), rounds_.back().tokens.end());
  }
  remotes_.clear();
  remote_count_ = 0;
  return tokens;
}

Buffer ReadRounds::ContextOf(uint64_t id) {
  char bytes[8];
  StoreBE64(bytes, id);
  return Buffer::Copy({bytes, sizeof bytes});
}

}  // namespace mainstay::raft
