// The part of Shard that matches new events to the synced watchers and sends them.
#include <algorithm>
#include <utility>

#include "base/common/check.h"
#include "base/common/fault_injection.h"
#include "store/watch/shard.h"

namespace mainstay::watch {
namespace {

// Maximum number of new revisions that DrainLog() reads before it sends their events.
constexpr size_t kDrainBatchesMax = 256;
// Approximate limit on the bytes of new events that DrainLog() reads before it sends them.
constexpr size_t kDrainBytesMax = 4 << 20;
// Target size of a response. Once this many bytes of events have accumulated for a watcher, they
// are sent, and the next revision starts a new response.
constexpr size_t kMessageBytesMax = 1 << 20;

}  // namespace

bool Shard::DrainLog() {
  const int64_t target = p_.log.revision();
  if (seen_ >= target) {
    return false;
  }
  if (index_.size() == 0) {
    seen_ = target;
    return true;
  }
  while (seen_ < target) {
    int64_t base = 0;
    const bool in_log = p_.log.ReadAfter(seen_, kDrainBatchesMax, kDrainBytesMax, &batches_, &base);
    // These events may follow a change of permissions, so a pending check cannot wait.
    RecheckAccess(kNever);
    if (!in_log) {
      MarkAllUnsynced(base);
      continue;
    }
    if (batches_.empty()) {
      // There are no new events after all, because a Raft snapshot has just moved the store back to
      // an older revision. That happens if this member's data had diverged from the cluster. The
      // apply thread then sends a CancelAllAsCompacted message, which also moves `seen_` back.
      break;
    }
    // Synced watchers must not skip a revision (invariant I1 in hub.h).
    MS_CHECK_EQ(batches_.front()->revision(), seen_ + 1);
    for (const auto& batch : batches_) {
      for (uint32_t i = 0; i < batch->events().size(); ++i) {
        index_.ForEach(batch->events()[i].key, [&](Watcher* watcher) {
          if (watcher->state == Watcher::State::kSynced) {
            Offer(*watcher, *batch, i);
          }
        });
      }
    }
    seen_ = batches_.back()->revision();
    SettleLive();
  }
  batches_.clear();
  return true;
}

// Marks synced watchers as unsynced after the in-memory EventLog has evicted revisions that this
// thread had not processed yet. `base` is the last evicted revision. The watchers later read the
// missed events from the MVCC store.
void Shard::MarkAllUnsynced(int64_t base) {
  const int64_t next = seen_ + 1;
  seen_ = base;
  for (auto& [number, stream] : streams_) {
    for (auto& [id, watcher] : stream->watchers) {
      if (watcher->state == Watcher::State::kSynced && watcher->cursor <= base) {
        MarkUnsynced(*watcher, std::max(watcher->cursor, next));
      }
    }
  }
}

void Shard::Touch(Watcher& watcher) {
  if (!watcher.touched) {
    watcher.touched = true;
    touched_.push_back(&watcher);
  }
}

void Shard::Offer(Watcher& watcher, const LoggedBatch& batch, uint32_t event) {
  const mvcc::Event& e = batch.events()[event];
  const bool is_put = e.type == mvcc::Event::Type::kPut;
  if (watcher.resume_at != 0 || batch.revision() < watcher.cursor ||
      (is_put ? watcher.no_put : watcher.no_delete)) {
    return;
  }
  Touch(watcher);
  const bool omit_prev_kv =
      watcher.starts_at_compaction && batch.revision() == watcher.start_revision;
  if (watcher.prev_kv && !omit_prev_kv && !e.is_create && e.prev_kv.empty()) {
    // The watcher wants prev_kv, but this event lacks it. (A new event has prev_kv only if the
    // previous value was cached.) Stop before this revision, so that the watcher rereads the
    // revision from the MVCC store. Also drop this revision's events from `pending`, because a
    // revision is never sent partially.
    while (!watcher.pending.empty() && watcher.pending.back().batch == &batch) {
      watcher.pending.pop_back();
      --matches_;
    }
    watcher.resume_at = batch.revision();
    watcher.lacks_prev = true;
    return;
  }
  MS_PLANT_IF(kSplitRevision, !watcher.pending.empty(), FlushWatcher(watcher, batch.revision()));
  if (watcher.pending_bytes >= kMessageBytesMax && watcher.pending.back().batch != &batch) {
    FlushWatcher(watcher, batch.revision() - 1);
    if (watcher.resume_at != 0) {
      return;
    }
  }
  // The last watcher with pending events is never postponed, so there is always progress.
  if (matches_ >= p_.options.matches_max && matches_ > watcher.pending.size()) {
    watcher.resume_at =
        (watcher.pending.empty() ? &batch : watcher.pending.front().batch)->revision();
    return ClearPending(watcher);
  }
  ++matches_;
  watcher.pending.push_back({&batch, event, omit_prev_kv});
  watcher.pending_bytes += e.kv.size() + (watcher.prev_kv ? e.prev_kv.size() : 0);
}

// Sends the pending events of each watcher that has just matched an event (`touched_`).
// REQUIRES: the LoggedBatch objects that the pending events point into are still alive.
void Shard::FlushTouched() {
  // Sort the watchers so that the header revisions of new events never decrease on a stream. Such a
  // header carries the revision of the response's last event, so that revision is the sort key.
  std::stable_sort(touched_.begin(), touched_.end(), [](const Watcher* a, const Watcher* b) {
    const auto last = [](const Watcher* w) {
      return w->pending.empty() ? 0 : w->pending.back().batch->revision();
    };
    return last(a) < last(b);
  });
  for (Watcher* watcher : touched_) {
    const int64_t offered = catching_up_to_.value_or(seen_);
    FlushWatcher(*watcher, watcher->resume_at != 0 ? watcher->resume_at - 1 : offered);
  }
  encoder_.Clear();
}

void Shard::FlushWatcher(Watcher& watcher, int64_t complete_to) {
  if (watcher.pending.empty()) {
    return;
  }
  Stream& stream = *watcher.stream;
  constexpr size_t kSmallOutputBytes = 16 << 10;
  if (stream.credit.blocked() ||
      (stream.credit.bytes() + watcher.pending_bytes > kSmallOutputBytes &&
       LargeEventsWait(/*past=*/catching_up_to_.has_value()))) {
    watcher.resume_at = watcher.pending.front().batch->revision();
    watcher.lacks_prev = false;
  } else {
    const int64_t last = watcher.pending.back().batch->revision();
    // As in etcd, new events have their own revision in the header, and the response that ends a
    // catch-up has the current revision.
    MS_CHECK_LE(last, complete_to);
    const ResponseHead head{.header = MakeHeader(catching_up_to_ ? complete_to : last),
                            .watch_id = watcher.id};
    EventMessages messages(head, watcher.prev_kv,
                           watcher.fragment ? stream.options.fragment_bytes : 0, &encoder_,
                           &arena_);
    messages.Build(watcher.pending,
                   [&](BufferChain body, size_t events) { Post(stream, std::move(body), events); });
    watcher.sent_since_tick = true;
    watcher.last_event_revision = last;
    stream.sent_revision = std::max(stream.sent_revision, last);
  }
  ClearPending(watcher);
}

void Shard::ClearPending(Watcher& watcher) {
  matches_ -= watcher.pending.size();
  watcher.pending.clear();
  if (watcher.pending.capacity() > kDrainBatchesMax) {
    watcher.pending = std::vector<EventRef>();
  }
  watcher.pending_bytes = 0;
}

void Shard::SettleLive() {
  FlushTouched();
  for (Watcher* watcher : touched_) {
    watcher->touched = false;
    if (watcher->resume_at != 0) {
      watcher->log_lacks_prev_at = watcher->lacks_prev ? watcher->resume_at : 0;
      MarkUnsynced(*watcher, std::exchange(watcher->resume_at, 0));
      watcher->lacks_prev = false;
    }
  }
  touched_.clear();
}

}  // namespace mainstay::watch
