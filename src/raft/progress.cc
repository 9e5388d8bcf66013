// progress.h explains the three states of a follower, and lists the invariants.
#include "raft/progress.h"

#include <algorithm>

#include "base/common/check.h"

namespace mainstay::raft {

void InflightWindow::Add(Index last, size_t bytes) {
  MS_CHECK(!full());
  MS_CHECK(items_.empty() || items_.back().last < last);
  items_.push_back({last, bytes});
  bytes_ += bytes;
}

void InflightWindow::FreeUpTo(Index last) {
  while (!items_.empty() && items_.front().last <= last) {
    bytes_ -= items_.front().bytes;
    items_.pop_front();
  }
}

void InflightWindow::Clear() {
  items_.clear();
  bytes_ = 0;
}

size_t InflightWindow::bytes_free() const {
  if (full()) {
    return 0;
  }
  return bytes_max_ == 0 ? ~size_t{0} : bytes_max_ - bytes_;
}

const char* ProgressStateName(ProgressState state) {
  switch (state) {
    case ProgressState::kProbe:
      return "probe";
    case ProgressState::kReplicate:
      return "replicate";
    case ProgressState::kSnapshot:
      return "snapshot";
  }
  return "?";
}

void Progress::Enter(ProgressState state) {
  state_ = state;
  paused_ = false;
  pending_snapshot_ = Index(0);
  probe_last_ = Index(0);
  window_.Clear();
}

void Progress::BecomeProbe() {
  // If a snapshot was just sent, assume that it arrived, and probe from the entry after it. A probe
  // from the old match index would need compacted entries, and cause another snapshot.
  const Index after_snapshot = pending_snapshot_.Next();
  const bool from_snapshot = state_ == ProgressState::kSnapshot;
  Enter(ProgressState::kProbe);
  next_ = from_snapshot ? std::max(match_.Next(), after_snapshot) : match_.Next();
  // The messages after `match_` may be lost, and their commit index with them. If it still counted
  // as sent, the follower would learn it only from the next heartbeat. A rejection has the same
  // effect in MaybeDecrease().
  commit_sent_ = std::min(commit_sent_, match_);
}

void Progress::BecomeReplicate() {
  Enter(ProgressState::kReplicate);
  next_ = match_.Next();
}

void Progress::BecomeSnapshot(Index snapshot_index) {
  Enter(ProgressState::kSnapshot);
  pending_snapshot_ = snapshot_index;
  // An acknowledgment above the snapshot may have arrived while it was created. Keep match < next.
  next_ = std::max(match_, snapshot_index).Next();
}

bool Progress::MaybeUpdate(Index index) {
  // Responses can be delayed or reordered, and an old one must not lower the match index.
  if (index <= match_) {
    return false;
  }
  match_ = index;
  next_ = std::max(next_, index.Next());
  paused_ = false;
  window_.FreeUpTo(index);
  return true;
}

bool Progress::MaybeDecrease(Index rejected, Index hint) {
  // In the replicate state, a rejection means that a message was lost. The logs match up to
  // `match_`, so the leader resends from there and needs no hint.
  if (state_ == ProgressState::kReplicate) {
    // Ignore a rejection at or below match_. The follower has since acknowledged that index, so the
    // rejection is outdated.
    if (rejected <= match_) {
      return false;
    }
    next_ = match_.Next();
    commit_sent_ = std::min(commit_sent_, match_);
    return true;
  }
  // Ignore a rejection of an outdated append message. In the probe state, the leader waits for the
  // response to the probe, or to the question whether the probe has arrived. Acting on any other
  // rejection would send the probe's entries once more for each message that was in flight.
  if (rejected != next_.Prev() && rejected != previous()) {
    return false;
  }
  // The entry at `rejected` does not match, nor does any after `hint`. A rejected question names
  // the end of the probe, and must not raise `next_`, which would skip the probe's entries. The
  // entries up to `match_` are known to match, whatever the hint says.
  next_ = std::max(std::min({next_, rejected, hint.Next()}), match_.Next());
  probe_last_ = Index(0);
  commit_sent_ = std::min(commit_sent_, match_);
  paused_ = false;
  return true;
}

void Progress::Sent(size_t count, size_t bytes, Index commit) {
  MS_CHECK(!paused());
  const Index last = next_.Prev() + count;
  // A follower commits only up to the last entry of the message, so the rest must be sent again.
  commit_sent_ = std::max(commit_sent_, std::min(commit, last));
  if (state_ == ProgressState::kProbe) {
    // The question whether a probe has arrived has no entries, and must not erase the probe's end.
    probe_last_ = std::max(probe_last_, last);
    paused_ = true;
    return;
  }
  // An empty message takes no room in the window, so it can be sent even when the window is full.
  if (count > 0) {
    next_ = last.Next();
    window_.Add(last, bytes);
  }
  // Pause sending while the window of unacknowledged messages is full. Lost messages cannot cause
  // an endless pause, because the leader sends an empty append message after each heartbeat
  // response. The follower's response to the empty message clears the window.
  paused_ = window_.full();
}

// Forgets the snapshot first, or BecomeProbe() would assume that it has arrived.
void Progress::SnapshotFailed() {
  pending_snapshot_ = Index(0);
  BecomeProbe();
}

void Progress::CheckInvariants() const {
  MS_CHECK(match_ < next_);
  MS_CHECK(state_ == ProgressState::kReplicate || window_.empty());
  if (!window_.empty()) {
    MS_CHECK(window_.first() > match_);
    MS_CHECK(window_.last() < next_);
  }
  MS_CHECK((state_ == ProgressState::kSnapshot) == (pending_snapshot_ != Index(0)));
}

}  // namespace mainstay::raft
