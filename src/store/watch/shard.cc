// A Shard serves a subset of the watch streams on one thread. This file handles requests and sends
// responses. New events are in shard_deliver.cc, past events in shard_catch_up.cc, and progress
// notifications in shard_progress.cc.
#include "store/watch/shard.h"

#include <algorithm>

#include "base/common/check.h"
#include "base/common/error_table.h"
#include "base/common/failpoint.h"
#include "base/common/log.h"

namespace mainstay::watch {
namespace {

// Up to these limits, the thread that publishes events may also match them to the watchers, instead
// of waking this thread. An API server has fewer than 100 watchers, plus one per custom resource.
constexpr size_t kInlineEventsMax = 4;
constexpr size_t kInlineWatchersMax = 1024;
// An event loop may likewise follow up this many revision reads itself.
constexpr size_t kInlineReadsMax = 8;
constexpr size_t kStreamBytesMin = 64 << 10;
// With its bookkeeping, a small queued message takes about this many times its size.
constexpr size_t kSmallMessageFactor = 4;
// Clients that have stopped reading can fill all of `all_streams_bytes_max`. So that they cannot
// block the others, clients that keep reading may still buffer the limit divided by this number.
constexpr int64_t kReaderReserveDivisor = 16;
// Each reader that stalls frees that reserve for the next one, so the total could grow without end.
// The reserve therefore ends when all streams together hold this multiple of the limit.
constexpr int64_t kHardLimitFactor = 2;
constexpr auto kStalledCheckInterval = std::chrono::seconds(1);
constexpr auto kIdleDelay = std::chrono::milliseconds(100);
constexpr std::chrono::nanoseconds kProgressDefault = std::chrono::minutes(10);
constexpr std::chrono::nanoseconds kProgressMin = std::chrono::milliseconds(100);

// Converts the request's `key` and `range_end` to a KeyRange, moving the strings out of the
// request. Returns false if the range is empty.
bool ToRange(CreateRequest* request, KeyRange* out) {
  static const std::string kZero(1, '\0');
  out->key = request->key.empty() ? std::string(kZero) : std::move(request->key);
  if (request->range_end.empty()) {
    out->kind = KeyRange::Kind::kSingle;
  } else if (request->range_end == kZero) {
    out->kind = KeyRange::Kind::kFromKey;
  } else {
    out->kind = KeyRange::Kind::kHalfOpen;
    out->end = std::move(request->range_end);
    return out->key < out->end;
  }
  return true;
}

constexpr std::string_view kWatcherBudgetText =
    "mainstay: the memory budget for watchers is used up";

// Estimates the memory usage of a watcher. The factor 2 accounts for the watcher's entry in the
// KeyIndex, which has a similar size and its own copy of the key range.
size_t WatcherBytes(const KeyRange& range) {
  return 2 * (sizeof(Watcher) + range.key.size() + range.end.size());
}

}  // namespace

bool Inbox::TryPush(ShardMessage message) {
  const auto result = queue_.TryPush(std::move(message));
  if (result == BoundedQueue<ShardMessage>::PushResult::kPushedFirst) {
    Wake();
  }
  return result != BoundedQueue<ShardMessage>::PushResult::kFull;
}

void Inbox::Push(ShardMessage message) {
  if (queue_.Push(std::move(message)) == BoundedQueue<ShardMessage>::PushResult::kPushedFirst) {
    Wake();
  }
}

void Inbox::Push(Drained drained) {
  bool wakes = false;
  {
    MutexLock lock(drained_mu_);
    drained_.push_back(drained);
    wakes = std::exchange(drained_wakes_, false);
  }
  if (wakes) {
    Wake();
  }
}

void Inbox::CollectDrained(bool next_wakes, std::vector<Drained>* out) {
  out->clear();
  MutexLock lock(drained_mu_);
  out->swap(drained_);
  drained_wakes_ = next_wakes;
}

void Inbox::Wake() {
  MutexLock lock(mu_);
  if (handle_ != nullptr) {
    handle_->Wake();
  }
}

void Inbox::SetHandle(TaskHandle* handle) {
  MutexLock lock(mu_);
  handle_ = handle;
}

Shard::Shard(Params params)
    : p_(std::move(params)),
      inbox_(std::make_shared<Inbox>(p_.options.inbox_max)),
      random_(p_.seed),
      now_(p_.clock.Now()),
      seen_(p_.revision) {}

Shard::~Shard() {
  while (!streams_.empty()) {
    HandleClose(streams_.begin()->first);
  }
}

bool Shard::RunOnce() {
  now_ = p_.clock.Now();
  new_events_.store(0);
  bool did = CollectDrained();
  did |= inbox_->PopAll(&messages_);
  absl::btree_set<uint64_t> readers = revision_reads_.Take();
  // Process new events after popping the requests, but before handling them. A client may have read
  // revision R before it sent its watch request. This order ensures that R has been processed by
  // then, so the response never reports a revision older than R.
  did |= DrainLog();
  for (ShardMessage& message : messages_) {
    Handle(std::move(message));
  }
  messages_.clear();
  did |= RecheckAccess(now_);
  did |= RunTimers();
  did |= EndStalled();
  did |= CatchUp();
  ReleaseHistory();
  did |= FollowUpReads(std::move(readers));
  did |= RespondToProgressRequests();
  did |= SendFollowUps();
  light_.store(index_.size() <= kInlineWatchersMax && catch_up_.empty() && blocked_streams_ == 0);
  return did || WantsDrained() != drained_wakes_;
}

bool Shard::MayRunInline() const {
  // A task that runs inline must not wait. A sleep at this failpoint would stop the apply thread, and
  // thus all writes. In etcd, it delays only watch responses.
  if (MS_FAILPOINT_ENABLED(beforeSendWatchResponse)) {
    return false;
  }
  return light_.load() && new_events_.load() <= kInlineEventsMax && inbox_->empty() &&
         revision_reads_.size() <= kInlineReadsMax;
}

void Shard::OnPublished(size_t events) {
  new_events_ += events;
  inbox_->Wake();
}

void Shard::OnRevisionRead(uint64_t owner, int64_t revision) {
  if (revision_reads_.Add(owner, revision)) {
    inbox_->Wake();
  }
}

MonoTime Shard::NextWake() const {
  MonoTime out = ticks_.empty() ? kNever : ticks_.begin()->first;
  if (!catch_up_.empty() && history_read_ == HistoryRead::kNone) {
    out = std::min(out, retry_at_);
  }
  if (!retained_.empty()) {
    out = std::min(out, release_check_at_);
  }
  if (!drained_wakes_) {
    out = std::min(out, idle_at_);
  }
  if (FollowUpsPending()) {
    out = std::min(out, next_follow_up_);
  }
  return std::min({out, stalled_check_at_, recheck_at_.load()});
}

void Shard::CheckInvariants() const {
  size_t indexed = 0;
  size_t runnable = 0;
  size_t blocked = 0;
  for (const auto& [number, stream] : streams_) {
    size_t live = 0;
    for (const auto& [id, watcher] : stream->watchers) {
      const bool unsynced = watcher->state == Watcher::State::kUnsynced;
      MS_CHECK(watcher->stream == stream.get() && watcher->id == id);
      MS_CHECK(watcher->pending.empty() && !watcher->touched && watcher->resume_at == 0);
      MS_CHECK(stream->unsynced.contains(id) == unsynced);
      MS_CHECK(!unsynced || watcher->cursor <= seen_);
      MS_CHECK(watcher->queued == (unsynced && stream->MayCatchUp(*watcher)));
      MS_CHECK(watcher->queued == catch_up_.contains(*watcher));
      live += watcher->state != Watcher::State::kCompacted ? 1 : 0;
      runnable += watcher->queued ? 1 : 0;
    }
    MS_CHECK_EQ(live, stream->live_watchers);
    MS_CHECK_LE(stream->sent_revision, seen_);
    indexed += live;
    blocked += stream->credit.full() ? 1 : 0;
  }
  MS_CHECK_EQ(indexed, index_.size());
  MS_CHECK_EQ(runnable, catch_up_.size());
  MS_CHECK_EQ(blocked, blocked_streams_);
  MS_CHECK_EQ(ticks_.size(), streams_.size());
}

// ---- Handling requests

void Shard::Handle(ShardMessage message) {
  if (auto* open = std::get_if<message::Open>(&message)) {
    HandleOpen(std::move(*open));
  } else if (const auto* close = std::get_if<message::Close>(&message)) {
    HandleClose(close->stream);
  } else if (const auto* all = std::get_if<message::CancelAllAsCompacted>(&message)) {
    CancelAllAsCompacted(all->revision);
  } else if (auto* compaction = std::get_if<message::Compaction>(&message)) {
    retained_.push_back(std::move(*compaction));
  } else if (const auto* end = std::get_if<message::EndAllStreams>(&message)) {
    EndAllStreams(end->error);
  } else if (const auto* inspect = std::get_if<message::Inspect>(&message)) {
    HandleInspect(*inspect);
  } else if (const auto* elsewhere = std::get_if<message::ReadsElsewhere>(&message)) {
    HandleReadsElsewhere(elsewhere->reads);
  } else if (auto* history = std::get_if<message::History>(&message)) {
    HandleHistory(std::move(*history));
  } else if (const auto* create = std::get_if<message::Create>(&message)) {
    const uint64_t number = create->stream;
    HandleRequest(number, std::move(message));
  } else if (const auto* cancel = std::get_if<message::Cancel>(&message)) {
    HandleRequest(cancel->stream, std::move(message));
  } else if (const auto* progress = std::get_if<message::Progress>(&message)) {
    HandleRequest(progress->stream, std::move(message));
  }
}

void Shard::HandleInspect(const message::Inspect& message) const {
  constexpr std::string_view kNoEnd("\0", 1);
  for (const auto& [number, stream] : streams_) {
    for (const auto& [id, watcher] : stream->watchers) {
      if (watcher->state == Watcher::State::kCompacted) {
        continue;
      }
      const KeyRange& range = watcher->range;
      const bool lags = watcher->state == Watcher::State::kUnsynced;
      message.visit({.owner = stream->options.owner,
                     .id = id,
                     .key = range.key,
                     .range_end = range.kind == KeyRange::Kind::kFromKey ? kNoEnd : range.end,
                     .lag_revisions = lags ? std::max<int64_t>(seen_ - watcher->cursor + 1, 0) : 0,
                     .unread_bytes = stream->credit.bytes(),
                     .unread_for = now_ - std::min(now_, stream->credit.oldest())});
    }
  }
}

Stream* Shard::Find(uint64_t number) {
  const auto at = streams_.find(number);
  return at == streams_.end() ? nullptr : at->second.get();
}

void Shard::HandleOpen(message::Open message) {
  auto stream = std::make_unique<Stream>();
  stream->number = message.stream;
  stream->sink = std::move(message.sink);
  stream->options = message.options;
  const auto configured = p_.options.progress_interval;
  const std::chrono::nanoseconds interval =
      configured.count() == 0 ? kProgressDefault : std::max(configured, kProgressMin);
  const auto tenth = static_cast<uint64_t>(interval.count() / 10);
  stream->tick_interval = interval + std::chrono::nanoseconds(random_.Below(tenth + 1));
  stream->next_tick = p_.clock.Now() + stream->tick_interval;
  ticks_.emplace(stream->next_tick, stream->number);
  ++p_.stats->streams;
  streams_[message.stream] = std::move(stream);
}

void Shard::HandleRequest(uint64_t number, ShardMessage message) {
  Stream* stream = Find(number);
  if (stream == nullptr || stream->stopped) {
    return;
  }
  if (!stream->credit.blocked() && stream->deferred.empty()) {
    RunRequest(*stream, std::move(message));
    return;
  }
  stream->deferred.push_back(std::move(message));
  if (stream->deferred.size() > p_.options.stream_requests_max) {
    FailStream(*stream, Error::kTooManyRequests);
  }
}

void Shard::RunRequest(Stream& stream, ShardMessage message) {
  if (auto* create = std::get_if<message::Create>(&message)) {
    HandleCreate(stream, std::move(create->request));
  } else if (const auto* cancel = std::get_if<message::Cancel>(&message)) {
    HandleCancel(stream, cancel->watch_id);
  } else if (progress_wanted_.insert(stream.number).second) {
    stream.progress_from = seen_;
  }
  stream.sink->OnRequestHandled();
}

void Shard::RefuseCreate(Stream& stream, std::string_view reason) {
  PostHead(stream, {.header = MakeHeader(seen_),
                    .watch_id = -1,
                    .created = true,
                    .canceled = true,
                    .cancel_reason = reason});
}

void Shard::HandleCreate(Stream& stream, CreateRequest request) {
  if (!request.refused.empty()) {
    RefuseCreate(stream, request.refused);
    return;
  }
  if (request.start_revision < 0) {
    RefuseCreate(stream, ErrorText(Error::kCompacted));
    return;
  }
  KeyRange range;
  if (!ToRange(&request, &range)) {
    RefuseCreate(stream, ErrorText(Error::kEmptyWatchRange));
    return;
  }
  if (!AdmitRange(stream, range)) {
    return;
  }
  const size_t bytes = WatcherBytes(range);
  if (stream.watcher_bytes + bytes > p_.options.watcher_bytes_max / 2 ||
      p_.stats->watcher_bytes + bytes > p_.options.watcher_bytes_max) {
    RefuseCreate(stream, kWatcherBudgetText);
    return;
  }
  int64_t id = request.watch_id;
  if (id == 0) {
    while (stream.watchers.contains(stream.next_id)) {
      ++stream.next_id;
    }
    id = stream.next_id++;
  } else if (stream.watchers.contains(id)) {
    RefuseCreate(stream, ErrorText(Error::kDuplicateWatchId));
    return;
  }
  auto owned = std::make_unique<Watcher>();
  Watcher& watcher = *owned;
  watcher.stream = &stream;
  watcher.id = id;
  watcher.range = std::move(range);
  watcher.progress_notify = request.progress_notify;
  watcher.no_put = request.no_put;
  watcher.no_delete = request.no_delete;
  watcher.prev_kv = request.prev_kv;
  watcher.fragment = request.fragment;
  watcher.start_revision = request.start_revision;
  stream.watchers.emplace(id, std::move(owned));
  ++stream.live_watchers;
  ++p_.stats->watchers;
  stream.watcher_bytes += bytes;
  p_.stats->watcher_bytes += bytes;
  index_.Add(watcher.range, &watcher, &watcher.index_slot);
  PostHead(stream, {.header = MakeHeader(seen_), .watch_id = id, .created = true});
  StartWatcher(watcher);
}

// Sets the initial state of a new watcher. The watcher is synced if it needs only future events,
// and unsynced if it needs past events. It is canceled if its start revision has been compacted.
void Shard::StartWatcher(Watcher& watcher) {
  const int64_t start = watcher.start_revision;
  watcher.stream->sent_revision = seen_;
  // Start revision 0 means the next revision. Any other value is raised to at least 2, because an
  // empty store is at revision 1 and its first event has revision 2.
  watcher.cursor = start == 0 ? seen_ + 1 : std::max<int64_t>(start, 2);
  if (start > seen_) {
    watcher.stream->future_starts.insert(start);
    watcher.in_future_starts = true;
  }
  const int64_t compacted = p_.history.compacted_revision();
  watcher.starts_at_compaction = start != 0 && start == compacted;
  const bool start_compacted = start != 0 && start <= seen_ && start < compacted;
  if (start_compacted || watcher.cursor <= seen_) {
    MarkUnsynced(watcher, std::min(watcher.cursor, seen_));
  }
  if (start_compacted) {
    MarkCompacted(watcher, compacted);
  }
}

void Shard::HandleCancel(Stream& stream, int64_t watch_id) {
  const auto at = stream.watchers.find(watch_id);
  if (at == stream.watchers.end()) {
    return;  // Like etcd, send no response for an unknown watch ID.
  }
  RemoveWatcher(*at->second);
  PostHead(stream, {.header = MakeHeader(seen_), .watch_id = watch_id, .canceled = true});
}

void Shard::HandleClose(uint64_t number) {
  Stream* stream = Find(number);
  if (stream == nullptr) {
    return;
  }
  DropWatchers(*stream);
  ReturnCredit(*stream, stream->credit.bytes());
  ticks_.erase({stream->next_tick, number});
  progress_wanted_.erase(number);
  follow_up_until_.erase(number);
  topics_.erase({stream->topic.value_or(0), number});
  revision_reads_.Unsubscribe(stream->options.owner, number);
  blocked_streams_ -= stream->credit.full() ? 1 : 0;
  --p_.stats->streams;
  --open_streams_;
  streams_.erase(number);
}

bool Shard::WantsDrained() const {
  return blocked_streams_ > 0 || now_ >= idle_at_ || OverByteLimit();
}

bool Shard::CollectDrained() {
  drained_wakes_ = WantsDrained();
  inbox_->CollectDrained(drained_wakes_, &drained_);
  for (const Drained& drained : drained_) {
    HandleDrained(drained);
  }
  return !drained_.empty();
}

void Shard::ReturnCredit(Stream& stream, size_t bytes) {
  p_.stats->pending_events -= static_cast<int64_t>(stream.credit.OnDrained(bytes));
  p_.stats->unwritten_bytes -= static_cast<int64_t>(bytes);
}

void Shard::HandleDrained(const Drained& drained) {
  Stream* stream = Find(drained.stream);
  if (stream == nullptr) {
    return;
  }
  ReturnCredit(*stream, drained.bytes);
  UpdateBlocked(*stream);
  FailIfDrained(*stream);
  while (!stream->credit.blocked() && !stream->stopped && !stream->deferred.empty()) {
    ShardMessage request = std::move(stream->deferred.front());
    stream->deferred.pop_front();
    RunRequest(*stream, std::move(request));
  }
}

void Shard::CancelAllAsCompacted(int64_t revision) {
  for (const auto& [number, stream] : streams_) {
    if (stream->credit.reserved() && !stream->stopped) {
      AbortParts(*stream);
    }
    for (const auto& [id, watcher] : stream->watchers) {
      if (stream->stopped || watcher->state == Watcher::State::kCompacted) {
        continue;
      }
      if (watcher->state == Watcher::State::kSynced) {
        MarkUnsynced(*watcher, std::min(watcher->cursor, seen_));
      }
      MarkCompacted(*watcher, revision);
    }
    stream->sent_revision = std::min(stream->sent_revision, revision);
    stream->progress_from = std::min(stream->progress_from, revision);
    stream->progress_revision = std::min(stream->progress_revision, revision);
  }
  // CancelAllAsCompacted() is called when this member's data has diverged from the cluster, so
  // discard all state that came from the wrong data. Lower `seen_` (the newest processed revision)
  // to `revision`, if it is higher. Also drop the past events that were read, or are still being
  // read, for unsynced watchers.
  seen_ = std::min(seen_, revision);
  followed_up_ = std::min(followed_up_, revision);
  chunk_.reset();
  if (history_read_ == HistoryRead::kRunning) {
    history_read_ = HistoryRead::kObsolete;
  }
  DrainLog();
}

void Shard::RemoveWatcher(Watcher& watcher) {
  Stream& stream = *watcher.stream;
  if (watcher.state != Watcher::State::kCompacted) {
    if (watcher.state == Watcher::State::kUnsynced) {
      MarkSynced(watcher);
    }
    index_.Remove(watcher.range, watcher.index_slot);
    --stream.live_watchers;
    if (watcher.in_future_starts) {
      stream.future_starts.erase(stream.future_starts.find(watcher.start_revision));
    }
  }
  --p_.stats->watchers;
  stream.watcher_bytes -= WatcherBytes(watcher.range);
  p_.stats->watcher_bytes -= WatcherBytes(watcher.range);
  stream.watchers.erase(watcher.id);
}

void Shard::DropWatchers(Stream& stream) {
  while (!stream.watchers.empty()) {
    RemoveWatcher(*stream.watchers.begin()->second);
  }
}

void Shard::StopStream(Stream& stream) {
  DropWatchers(stream);
  stream.deferred.clear();
  stream.stopped = true;
}

void Shard::FailStream(Stream& stream, Error error) {
  StopStream(stream);
  stream.ending = Error::kOk;
  stream.sink->Fail(error);
}

void Shard::EndAllStreams(Error error) {
  for (const auto& [number, stream] : streams_) {
    if (!stream->stopped) {
      EndStream(*stream, error);
    }
  }
}

void Shard::EndStream(Stream& stream, Error error) {
  StopStream(stream);
  // See AbortParts() for the error in the middle of a message.
  stream.ending = stream.credit.reserved() ? Error::kInternal : error;
  FailIfDrained(stream);
}

// Fails a stream that EndStream() has marked for shutdown, but only once its send buffer is
// empty. Failing the stream earlier would discard buffered messages, such as a watcher's cancel
// response.
void Shard::FailIfDrained(Stream& stream) {
  if (stream.ending != Error::kOk && stream.credit.bytes() == 0) {
    FailStream(stream, stream.ending);
  }
}

// ---- Sending responses

ResponseHeader Shard::MakeHeader(int64_t revision) const {
  ResponseHeader header = p_.header.Header();
  header.revision = revision;
  return header;
}

size_t Shard::StreamBytesMax() {
  const auto streams = static_cast<size_t>(std::max<int64_t>(1, p_.stats->streams.load()));
  const size_t share = p_.options.all_streams_bytes_max / streams;
  // The minimums of thousands of streams add up to much more than the limit.
  if (share / kSmallMessageFactor < kStreamBytesMin && MemoryIsShort()) {
    return std::max<size_t>(share / kSmallMessageFactor, 1);
  }
  return OverByteLimit() ? kStreamBytesMin
                         : std::min(p_.options.stream_bytes_max, std::max(kStreamBytesMin, share));
}

bool Shard::OverByteLimit() const {
  return p_.stats->unwritten_bytes.load() >= static_cast<int64_t>(p_.options.all_streams_bytes_max);
}

bool Shard::CatchUpWaits() const {
  const int64_t unwritten = p_.stats->unwritten_bytes.load();
  const auto limit = static_cast<int64_t>(p_.options.all_streams_bytes_max);
  const bool reserve_is_used = unwritten - stalled_bytes_ >= limit / kReaderReserveDivisor;
  const bool at_hard_limit = unwritten / kHardLimitFactor >= limit;
  return OverByteLimit() && (reserve_is_used || at_hard_limit);
}

bool Shard::LargeEventsWait(bool past) {
  if (!CatchUpWaits()) {
    return false;
  }
  return (past && stalled_bytes_ > 0) || MemoryIsShort();
}

bool Shard::MemoryIsShort() {
  // The check reads a file, which is not worth it while the buffers hold next to nothing.
  const auto limit = static_cast<int64_t>(p_.options.all_streams_bytes_max);
  if (p_.stats->unwritten_bytes.load() < limit / kReaderReserveDivisor) {
    return false;
  }
  if (std::exchange(memory_checked_at_, now_) != now_) {
    memory_is_short_ = p_.options.memory_is_short && p_.options.memory_is_short();
  }
  return memory_is_short_;
}

bool Shard::EndStalled() {
  if (!OverByteLimit()) {
    stalled_bytes_ = 0;
    stalled_check_at_ = kNever;
    return false;
  }
  if (stalled_check_at_ != kNever && now_ < stalled_check_at_) {
    return false;
  }
  stalled_check_at_ = now_ + kStalledCheckInterval;
  // Aim to bring the total of all send buffers down to three quarters of its limit. `over` is the
  // number of bytes that must be freed to get there.
  auto over =
      p_.stats->unwritten_bytes.load() -
      static_cast<int64_t>(p_.options.all_streams_bytes_max - p_.options.all_streams_bytes_max / 4);
  std::vector<Stream*> stalled;
  stalled_bytes_ = 0;
  for (const auto& [number, stream] : streams_) {
    if (stream->credit.oldest() <= now_ - kStalledCheckInterval) {
      stalled_bytes_ += static_cast<int64_t>(stream->credit.bytes());
    }
    if (stream->stopped && stream->ending == Error::kOk) {
      // This stream has already failed, so its buffer will be freed soon. Subtract the buffer from
      // `over`, the number of bytes that still have to be freed.
      over -= static_cast<int64_t>(stream->credit.bytes());
    } else if (stream->credit.oldest() <= now_ - p_.options.stalled_max) {
      stalled.push_back(stream.get());
    }
  }
  // Fail the stalled streams (those whose clients have stopped reading) to free their send buffers.
  // Start with the largest buffer, and stop once `over` bytes have been freed.
  std::sort(stalled.begin(), stalled.end(), [](const Stream* a, const Stream* b) {
    return std::pair(b->credit.bytes(), a->number) < std::pair(a->credit.bytes(), b->number);
  });
  size_t ended = 0;
  for (Stream* stream : stalled) {
    if (over <= 0) {
      break;
    }
    over -= static_cast<int64_t>(stream->credit.bytes());
    FailStream(*stream, Error::kTooManyRequests);
    ++ended;
  }
  p_.stats->ended_unread += static_cast<int64_t>(ended);
  if (ended > 0) {
    MS_LOG(kWarn, "watch buffers are full; ended the streams whose clients stopped reading")
        .Num("streams", static_cast<int64_t>(ended))
        .Num("unwritten-bytes", p_.stats->unwritten_bytes.load());
  }
  return ended > 0;
}

void Shard::Post(Stream& stream,
                 BufferChain body,
                 size_t events,
                 std::optional<uint64_t> bytes_left) {
  // Nothing may be sent on a stream that has failed (invariant I5 in hub.h).
  MS_CHECK(!stream.stopped);
  stream.credit.OnPosted(body.size(), events, now_);
  p_.stats->unwritten_bytes += static_cast<int64_t>(body.size());
  idle_at_ = now_ + kIdleDelay;
  p_.stats->pending_events += static_cast<int64_t>(events);
  p_.stats->events += static_cast<int64_t>(events);
  MS_FAILPOINT(beforeSendWatchResponse);
  if (bytes_left) {
    stream.sink->SendPart(std::move(body), *bytes_left);
  } else {
    stream.sink->Send(std::move(body));
  }
  UpdateBlocked(stream);
  if (stalled_check_at_ == kNever && OverByteLimit()) {
    stalled_check_at_ = now_ + kStalledCheckInterval;
  }
}

void Shard::PostHead(Stream& stream, const ResponseHead& head) {
  Post(stream, BufferChain(EncodeHead(head, &arena_)), 0);
}

void Shard::UpdateBlocked(Stream& stream) {
  if (!stream.credit.ApplyLimit(StreamBytesMax())) {
    return;
  }
  if (stream.credit.full()) {
    ++blocked_streams_;
  } else {
    --blocked_streams_;
  }
  RequeueUnsynced(stream);
}

void Shard::RequeueUnsynced(Stream& stream) {
  for (const int64_t id : stream.unsynced) {
    Watcher& watcher = *stream.watchers.at(id);
    catch_up_.SetQueued(watcher, stream.MayCatchUp(watcher));
  }
}

}  // namespace mainstay::watch
