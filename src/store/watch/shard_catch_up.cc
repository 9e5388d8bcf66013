// The part of Shard that catches up unsynced watchers.
//
// A watcher's cursor is the next revision that it needs. Each catch-up step picks one unsynced
// watcher and reads a range of revisions (a "chunk") starting at its cursor. The chunk comes from
// the in-memory EventLog if possible, and otherwise from the MVCC store. Every waiting watcher
// whose cursor lies inside the chunk then receives the events.
#include <algorithm>
#include <utility>

#include "base/common/check.h"
#include "base/common/failpoint.h"
#include "base/common/fault_injection.h"
#include "base/common/log.h"
#include "store/watch/shard.h"

namespace mainstay::watch {
namespace {

// Maximum number of watchers that one CatchUp() call sends past events to. Further watchers that
// need the same events receive them in later calls.
constexpr size_t kGroupMax = 1024;
// For up to this many watchers, DeliverTo() matches events by comparing each event with each
// watcher's key range. For more watchers, building a temporary KeyIndex is cheaper.
constexpr size_t kPlainMatchMax = 8;
constexpr auto kRetry = std::chrono::milliseconds(10);
constexpr auto kRetryUnreadable = std::chrono::milliseconds(500);
constexpr auto kRetryOverByteLimit = std::chrono::milliseconds(100);
// How long a compaction waits at most for the watchers that have not passed it yet. That is enough
// to send the deletion of a million keys with their previous values.
constexpr auto kRetentionMax = std::chrono::seconds(10);
// A compaction does not wait for a stream whose client has left a response unread for this long. A
// stalled watcher thus cannot make `etcdctl compact --physical` time out.
constexpr auto kRetentionUnreadMax = std::chrono::seconds(2);

}  // namespace

// ---- Watcher state changes

void Shard::MarkUnsynced(Watcher& watcher, int64_t cursor) {
  MS_CHECK(watcher.state == Watcher::State::kSynced);
  MS_CHECK_LE(cursor, seen_);
  watcher.state = Watcher::State::kUnsynced;
  watcher.cursor = cursor;
  watcher.stream->unsynced.insert(watcher.id);
  ++p_.stats->slow_watchers;
  catch_up_.SetQueued(watcher, !watcher.stream->credit.blocked());
}

void Shard::MarkSynced(Watcher& watcher) {
  MS_CHECK(watcher.state == Watcher::State::kUnsynced);
  catch_up_.Remove(watcher);
  watcher.state = Watcher::State::kSynced;
  watcher.stream->unsynced.erase(watcher.id);
  --p_.stats->slow_watchers;
}

void Shard::MarkCompacted(Watcher& watcher, int64_t compact_revision) {
  if (watcher.next_sub != 0) {
    return AbortParts(*watcher.stream);
  }
  MarkSynced(watcher);
  index_.Remove(watcher.range, watcher.index_slot);
  watcher.state = Watcher::State::kCompacted;
  Stream& stream = *watcher.stream;
  --stream.live_watchers;
  if (watcher.in_future_starts) {
    stream.future_starts.erase(stream.future_starts.find(watcher.start_revision));
  }
  // Like etcd, send revision 0 in the header. Clients only look at compact_revision.
  PostHead(stream, {.header = MakeHeader(0),
                    .watch_id = watcher.id,
                    .canceled = true,
                    .compact_revision = compact_revision});
}

void Shard::Advance(Watcher& watcher, int64_t cursor) {
  // The cursor (the next revision that the watcher needs) must not move backward, or events would
  // be sent twice (invariant I3 in hub.h).
  MS_CHECK_GE(cursor, watcher.cursor);
  catch_up_.Remove(watcher);
  watcher.cursor = cursor;
  MS_PLANT_IF(kJoinLate, cursor == seen_ + 1, ++watcher.cursor);
  if (cursor > seen_) {
    MarkSynced(watcher);
  } else {
    catch_up_.SetQueued(watcher, !watcher.stream->credit.blocked());
  }
}

// ---- Catching up unsynced watchers

bool Shard::CatchUp() {
  if (chunk_.has_value()) {
    return DeliverChunk();
  }
  if (history_read_ != HistoryRead::kNone || catch_up_.empty() || p_.clock.Now() < retry_at_) {
    return false;
  }
  if (CatchUpWaits()) {
    // The send buffers of all streams together have reached their limit, so pause catching up until
    // clients have read some data. Past events take the most memory, because they are usually
    // encoded for a single stream. New events are encoded once and shared by many streams.
    retry_at_ = p_.clock.Now() + kRetryOverByteLimit;
    return false;
  }
  MS_FAILPOINT(beforeSyncWatchers);
  // Choose a watcher, and read past events starting at the next revision that it needs. Other
  // watchers that need the same revisions share the result.
  Watcher& chosen = catch_up_.TakeTurn();
  if (!ReadLog(chosen)) {
    if (chosen.cursor < p_.history.oldest_revision()) {
      MarkCompacted(chosen, p_.history.compacted_revision());
      return true;
    }
    ReadHistory(chosen);
  }
  return true;
}

bool Shard::ReadLog(const Watcher& chosen) {
  if (chosen.in_parts || chosen.log_lacks_prev_at == chosen.cursor) {
    return false;
  }
  Chunk chunk;
  int64_t base = 0;
  if (!p_.log.ReadAfter(chosen.cursor - 1, static_cast<size_t>(p_.options.chunk_revisions_max),
                        p_.options.chunk_bytes_max, &chunk.batches, &base)) {
    return false;
  }
  // Drop the revisions after `seen_`, the newest revision that was delivered to the synced
  // watchers. This watcher will receive those revisions together with the synced watchers, once it
  // has caught up.
  while (!chunk.batches.empty() && chunk.batches.back()->revision() > seen_) {
    chunk.batches.pop_back();
  }
  if (chunk.batches.empty()) {
    // No events were found, because a Raft snapshot has just moved the store back to an older
    // revision. That happens if this member's data had diverged from the cluster. Pause catching
    // up, because the apply thread is about to cancel all watchers with a CancelAllAsCompacted
    // message.
    retry_at_ = p_.clock.Now() + kRetry;
    return true;
  }
  chunk.from = chosen.cursor;
  chunk.last = chunk.batches.back()->revision();
  chunk_ = std::move(chunk);
  DeliverChunk();
  return true;
}

void Shard::ReadHistory(const Watcher& chosen) {
  message::History job;
  job.request = {.from = chosen.cursor,
                 .to = std::min(chosen.cursor + p_.options.chunk_revisions_max - 1, seen_),
                 .bytes_max = p_.options.chunk_bytes_max,
                 .prev_kv = chosen.prev_kv,
                 .part = {.bytes_max = p_.options.revision_bytes_max}};
  if (chosen.in_parts) {
    SelectPart(chosen, &job);
  } else {
    const auto keys = std::make_shared<WantedKeys>();
    catch_up_.ForEachIn(job.request.from, job.request.to,
                        [&keys](const Watcher& watcher) { return keys->Add(watcher.range); });
    job.keys = keys;
    job.request.part.wanted = [keys](std::string_view key, mvcc::Event::Type) {
      return keys->Contains(key);
    };
  }
  auto work = [&source = p_.history](message::History* out) {
    ErrorOr<HistoryChunk> read = source.Read(out->request);
    if (read.ok()) {
      out->chunk = *std::move(read);
    } else {
      out->error = read.error();
    }
  };
  if (p_.pool == nullptr) {
    work(&job);
    HandleHistory(std::move(job));
    return;
  }
  const bool taken = p_.pool->TrySubmit([work, job = std::move(job), inbox = inbox_]() mutable {
    work(&job);
    inbox->Push(std::move(job));
  });
  if (taken) {
    history_read_ = HistoryRead::kRunning;
  } else {
    retry_at_ = p_.clock.Now() + kRetry;  // The thread pool's queue is full, so try again later.
  }
}

void Shard::HandleHistory(message::History message) {
  if (std::exchange(history_read_, HistoryRead::kNone) == HistoryRead::kObsolete) {
    return;
  }
  if (message.error != Error::kOk) {
    HandleHistoryError(message);
    return;
  }
  const bool is_cut = message.chunk.rest.first_sub != 0;
  if (message.chunk.last_revision < message.request.from && !is_cut) {
    // The read returned nothing, because the first requested revision is not visible to readers of
    // the MVCC store yet. Try again later.
    retry_at_ = p_.clock.Now() + kRetry;
    return;
  }
  if (message.keys == nullptr) {
    return HandlePart(std::move(message));
  }
  if (message.chunk.last_revision < message.request.from) {
    return BeginParts(message);
  }
  Chunk chunk{.from = message.request.from,
              .last = std::min(message.chunk.last_revision, seen_),
              .from_history = true,
              .prev_kv = message.request.prev_kv,
              .keys = std::move(message.keys),
              .batches = {}};
  for (mvcc::EventBatch& batch : message.chunk.batches) {
    MS_CHECK_LE(chunk.from, batch.revision);
    if (batch.revision <= chunk.last) {
      chunk.batches.push_back(std::make_shared<const LoggedBatch>(std::move(batch)));
    }
  }
  chunk_ = std::move(chunk);
  DeliverChunk();
}

void Shard::HandleHistoryError(const message::History& message) {
  if (message.error == Error::kCompacted) {
    const int64_t oldest = p_.history.oldest_revision();
    const int64_t compacted = p_.history.compacted_revision();
    retry_at_ = p_.clock.Now() + kRetry;
    while (!catch_up_.empty() && catch_up_.furthest_behind().cursor < oldest) {
      MarkCompacted(catch_up_.furthest_behind(), compacted);
    }
    return;
  }
  if (message.error == Error::kInternal) {
    // Keep the streams open and try again later, because an I/O error may be temporary. If the disk
    // has failed for good, the member marks its store as faulty, and the apply thread ends all
    // streams with EndAllStreams().
    retry_at_ = p_.clock.Now() + kRetryUnreadable;
    return;
  }
  MS_LOG(kError, "failed to read history for watchers; ending their streams")
      .Num("from-revision", message.request.from)
      .Num("to-revision", message.request.to)
      .Num("error", static_cast<int64_t>(message.error));
  std::set<uint64_t> streams;
  catch_up_.ForEachIn(message.request.from, message.request.to, [&](const Watcher& watcher) {
    streams.insert(watcher.stream->number);
    return true;
  });
  for (const uint64_t number : streams) {
    FailStream(*Find(number), message.error);
  }
}

bool Shard::DeliverChunk() {
  std::vector<Watcher*> group;
  catch_up_.ForEachIn(chunk_->from, chunk_->last, [&](Watcher& watcher) {
    const bool fits = chunk_->from_history ? (chunk_->prev_kv || !watcher.prev_kv) &&
                                                 chunk_->keys->Covers(watcher.range)
                                           : watcher.log_lacks_prev_at != watcher.cursor;
    if (fits && !watcher.in_parts) {
      group.push_back(&watcher);
    }
    return group.size() < kGroupMax;
  });
  if (group.empty()) {
    chunk_.reset();
    return true;
  }
  DeliverTo(group);
  if (LargeEventsWait(/*past=*/true)) {
    chunk_.reset();  // The postponed watchers would otherwise be offered this chunk again at once.
  }
  return true;
}

void Shard::DeliverTo(const std::vector<Watcher*>& group) {
  catching_up_to_ = chunk_->last;
  KeyIndex<Watcher> index;
  const bool plain = group.size() <= kPlainMatchMax;
  for (Watcher* watcher : group) {
    if (!plain) {
      index.Add(watcher->range, watcher, nullptr);
    }
  }
  for (const auto& batch : chunk_->batches) {
    for (uint32_t i = 0; i < batch->events().size(); ++i) {
      const std::string_view key = batch->events()[i].key;
      if (!plain) {
        index.ForEach(key, [&](Watcher* watcher) { Offer(*watcher, *batch, i); });
        continue;
      }
      for (Watcher* watcher : group) {
        if (watcher->range.Contains(key)) {
          Offer(*watcher, *batch, i);
        }
      }
    }
  }
  FlushTouched();
  catching_up_to_.reset();
  touched_.clear();
  for (Watcher* watcher : group) {
    SettleCaughtUp(*watcher);
  }
}

void Shard::SettleCaughtUp(Watcher& watcher) {
  watcher.touched = false;
  const int64_t resume_at = std::exchange(watcher.resume_at, 0);
  const bool lacks_prev = std::exchange(watcher.lacks_prev, false);
  watcher.log_lacks_prev_at = lacks_prev ? resume_at : 0;
  int64_t after_chunk = chunk_->last + 1;
  MS_PLANT(kJoinEarly, --after_chunk);
  Advance(watcher, resume_at != 0 ? resume_at : after_chunk);
  if (lacks_prev && chunk_->from_history && !watcher.stream->credit.blocked()) {
    // Cancel the watcher, because it needs a prev_kv that even the MVCC store no longer has. A
    // compaction must have removed that value after the watcher was created. If the client watches
    // again from the compacted revision, it receives the event without prev_kv.
    MarkCompacted(watcher, std::max(resume_at, p_.history.compacted_revision()));
  }
}

void Shard::ReleaseHistory() {
  if (retained_.empty() || now_ < release_check_at_) {
    return;
  }
  release_check_at_ = now_ + kRetry;
  int64_t needed = INT64_MAX;
  for (const auto& [number, stream] : streams_) {
    if (stream->credit.oldest() > now_ - kRetentionUnreadMax) {
      for (const int64_t id : stream->unsynced) {
        needed = std::min(needed, stream->watchers.at(id)->cursor);
      }
    }
  }
  // The compaction revision itself counts, because its events lose their previous values.
  while (!retained_.empty() && (retained_.front().compact_revision < needed ||
                                now_ - retained_.front().since >= kRetentionMax)) {
    retained_.pop_front();
  }
}

}  // namespace mainstay::watch
