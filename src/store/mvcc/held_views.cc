#include "store/mvcc/held_views.h"

#include <optional>
#include <utility>
#include <vector>

#include "base/common/check.h"
#include "store/mvcc/published_state.h"

namespace mainstay::mvcc {

// The registration of one suspended reader (a HeldView). It remembers which revision the reader
// reads.
struct ViewHold {
  explicit ViewHold(const PublishedState& held)
      : shared(held.shared),
        worker(shared->workers),
        revision(held.revision),
        last_sub(held.last_sub),
        compact_revision(held.compact_revision) {}
  ViewHold(const ViewHold&) = delete;
  ViewHold& operator=(const ViewHold&) = delete;
  ~ViewHold() { shared->held_views.Remove(*this); }

  const std::shared_ptr<const Shared> shared;
  // A reference that makes Store::open_views() count this reader as a user of the store. After a
  // snapshot is installed, the old store is destroyed as soon as it has no users. This reference
  // prevents that while the reader still needs the old store.
  const std::shared_ptr<const void> worker;
  const int64_t revision;
  const int64_t last_sub;
  const int64_t compact_revision;

  // The remaining fields are guarded by the mutex of HeldViews.
  //
  // The store state that the reader was reading when it was suspended. Null once ReleaseStates()
  // has dropped it.
  std::shared_ptr<const PublishedState> state;
  // This object's position in the list HeldViews::with_state_. Valid only while `state` is set.
  std::list<ViewHold*>::iterator state_position;
  std::optional<HeldViews::ByRevision::iterator> revision_position;
  // The state that the last Resume() returned. A read is in progress as long as this weak pointer
  // has not expired.
  std::weak_ptr<const PublishedState> resumed;
  bool revoked = false;
};

std::shared_ptr<ViewHold> HeldViews::Add(const std::shared_ptr<const PublishedState>& state,
                                         int64_t oldest_needed,
                                         bool keep_state) {
  auto hold = std::make_shared<ViewHold>(*state);
  MutexLock lock(mu_);
  hold->revision_position = by_oldest_needed_.emplace(oldest_needed, hold.get());
  if (keep_state) {
    MS_CHECK_MSG(state->hold == nullptr, "a resumed view cannot be held again");
    hold->state = state;
    hold->state_position = with_state_.insert(with_state_.end(), hold.get());
  }
  return hold;
}

void HeldViews::Remove(ViewHold& hold) {
  MutexLock lock(mu_);
  if (hold.revision_position) {
    by_oldest_needed_.erase(*hold.revision_position);
  }
  if (hold.state != nullptr) {
    with_state_.erase(hold.state_position);
  }
}

StatusOr<std::shared_ptr<const PublishedState>> HeldViews::Resume(
    const std::shared_ptr<ViewHold>& hold) {
  auto out = std::make_shared<PublishedState>();
  {
    MutexLock lock(mu_);
    if (hold->revoked) {
      return absl::AbortedError(
          "the read delayed a compaction while the store grew by more than its budget");
    }
    MS_CHECK_MSG(hold->resumed.expired(), "a held view is resumed twice at the same time");
    hold->resumed = out;
    out->hold = hold;
    out->index_is_newer = hold->state == nullptr || hold->state->index_is_newer;
    out->next = hold->state == nullptr ? newest_.lock()
                                       : std::const_pointer_cast<PublishedState>(hold->state);
  }
  MS_CHECK_MSG(out->next != nullptr, "a held view was used after its store was closed");
  out->shared = hold->shared;
  out->root = out->next->root;
  out->replaced_before = out->next->replaced_before;
  out->revision = hold->revision;
  out->last_sub = hold->last_sub;
  out->compact_revision = hold->compact_revision;
  return std::shared_ptr<const PublishedState>(std::move(out));
}

std::shared_ptr<const PublishedState> HeldViews::Extend(
    const ViewHold& hold, const std::shared_ptr<const PublishedState>& later) {
  auto out = std::make_shared<PublishedState>();
  out->shared = later->shared;
  out->next = std::const_pointer_cast<PublishedState>(later);
  out->root = later->root;
  out->replaced_before = later->replaced_before;
  out->index_is_newer = later->index_is_newer;
  out->revision = later->revision;
  out->compact_revision = hold.compact_revision;
  // The read gets a hold of its own, because several threads can read at once.
  out->hold = std::make_shared<ViewHold>(*out);
  MutexLock lock(mu_);
  if (hold.revoked || hold.shared != later->shared) {
    return nullptr;
  }
  out->hold->resumed = out;
  out->hold->revision_position = by_oldest_needed_.emplace(hold.compact_revision, out->hold.get());
  return out;
}

size_t HeldViews::size() const {
  MutexLock lock(mu_);
  return by_oldest_needed_.size();
}

void HeldViews::SetNewest(const std::shared_ptr<PublishedState>& newest) {
  MutexLock lock(mu_);
  newest_ = newest;
}

void HeldViews::ReleaseStates() {
  // Declare `dropped` before `lock`, so that the states are freed only after the mutex is unlocked.
  // Freeing their old index nodes can take long, and would block other readers.
  std::vector<std::shared_ptr<const PublishedState>> dropped;
  MutexLock lock(mu_);
  for (ViewHold* const hold : with_state_) {
    dropped.push_back(std::move(hold->state));
  }
  with_state_.clear();
}

bool HeldViews::AnyBelow(int64_t revision) const {
  MutexLock lock(mu_);
  return !by_oldest_needed_.empty() && by_oldest_needed_.begin()->first < revision;
}

size_t HeldViews::RevokeBelow(int64_t revision) {
  size_t revoked = 0;
  MutexLock lock(mu_);
  for (auto at = by_oldest_needed_.begin();
       at != by_oldest_needed_.end() && at->first < revision;) {
    ViewHold& hold = *at->second;
    revoked += std::exchange(hold.revoked, true) ? 0U : 1U;
    if (!hold.resumed.expired()) {
      ++at;
    } else {
      hold.revision_position.reset();
      at = by_oldest_needed_.erase(at);
    }
  }
  return revoked;
}

HeldView ReadView::Hold(int64_t oldest_needed) const {
  return HeldView(
      published_->shared->held_views.Add(published_, oldest_needed, /*keep_state=*/true));
}

std::optional<ReadView> HeldView::Extend(const ReadView& later) const {
  auto state = hold_->shared->held_views.Extend(*hold_, later.published_);
  return state != nullptr ? std::optional(ReadView(std::move(state))) : std::nullopt;
}

StatusOr<ReadView> HeldView::Resume() const {
  MS_ASSIGN_OR_RETURN(std::shared_ptr<const PublishedState> state,
                      hold_->shared->held_views.Resume(hold_));
  return ReadView(std::move(state));
}

}  // namespace mainstay::mvcc
