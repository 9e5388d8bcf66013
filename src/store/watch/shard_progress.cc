// The part of Shard that sends progress notifications: requested ones, periodic ones and follow-ups.
//
// A follow-up answers a revision read on the stream's connection. If the client sends its reads to
// other members too, they are asked to pass those on. While some are missing, the stream takes part
// in rounds, which report every new revision at a limited rate. See
// docs/dev/requests.md#follow-up-notifications.
#include <algorithm>
#include <chrono>
#include <optional>
#include <utility>

#include "base/common/check.h"
#include "base/common/crc32c.h"
#include "base/common/failpoint.h"
#include "base/common/fault_injection.h"
#include "store/watch/shard.h"

namespace mainstay::watch {
namespace {

// While a stream has more than this many unsynced watchers, the response to its progress request is
// postponed. Computing the response visits each unsynced watcher, so the limit bounds that cost.
constexpr size_t kProgressScanMax = 64;
// How long a stream takes part in the rounds after a progress request. The Kubernetes API server
// sends at most one request every 100 ms, and the rounds must last until it may send the next.
constexpr std::chrono::nanoseconds kFollowUpPeriod = std::chrono::milliseconds(120);
// The pause after a round of follow-up notifications is kFollowUpPausePerWatcher for each watcher
// that the round visited, but at least kFollowUpPauseMin. This limits the rate for one watcher, and
// also for all watchers together.
constexpr std::chrono::nanoseconds kFollowUpPauseMin = std::chrono::milliseconds(2);
constexpr std::chrono::nanoseconds kFollowUpPausePerWatcher = std::chrono::microseconds(500);
// A stream with more watchers gets no follow-up notifications. It would make the pause so long that
// the follow-ups of all other streams became useless.
constexpr size_t kFollowUpWatchersMax = 128;
// Revision reads are followed up only on a stream with at most this many watchers, so that one
// cheap read cannot cause many messages. The API server has one watcher on each stream.
constexpr size_t kReadFollowUpWatchersMax = 4;
// A client that waits for the follow-up of a read requests progress within about this time of it.
// Later requests add up in Stream::unexplained_wait, so a single late one starts only a few rounds.
constexpr std::chrono::nanoseconds kReadToRequest = std::chrono::milliseconds(3);
// The same for a stream whose reads travel between members, which takes longer on a busy host.
constexpr std::chrono::nanoseconds kPassedReadToRequest = std::chrono::milliseconds(20);
// The other members are asked at most this often for the reads of one stream. They forget a topic
// when they restart, so once is not enough.
constexpr std::chrono::nanoseconds kAskInterval = std::chrono::seconds(1);
// Bounds the memory of Shard::awaited_ on a member that lags behind.
constexpr size_t kAwaitedMax = 10'000;

}  // namespace

ReadTopic TopicOf(uint32_t host, std::string_view key) {
  return Crc32cExtend(host, key.ends_with('/') ? key.substr(0, key.size() - 1) : key);
}

std::optional<int64_t> Shard::ProgressRevision(const Stream& stream) const {
  if (stream.credit.blocked() || stream.unsynced.size() > kProgressScanMax) {
    return std::nullopt;
  }
  int64_t covered = seen_;
  for (const int64_t id : stream.unsynced) {
    covered = std::min(covered, stream.watchers.at(id)->cursor - 1);
  }
  MS_PLANT(kProgressAhead, covered = seen_);
  if (!stream.future_starts.empty() && *stream.future_starts.rbegin() > covered) {
    return std::nullopt;
  }
  // Every watcher on the stream has received its events up to revision `covered`. Report `covered`
  // only if both conditions hold:
  // - It is at least the revision that was current when the client asked for progress.
  // - It is at least the highest revision already sent. Otherwise a client that resumes from
  //   `covered` would receive events twice.
  const bool enough = covered >= stream.progress_from && covered >= stream.sent_revision;
  return enough ? std::optional(covered) : std::nullopt;
}

void Shard::PostProgress(Stream& stream, int64_t watch_id, int64_t revision) {
  // A progress notification promises that the client has all events up to `revision`, and none
  // after it. So `revision` must lie between the last revision sent and the newest processed
  // revision, `seen_` (invariant I4 in hub.h).
  MS_CHECK(stream.sent_revision <= revision && revision <= seen_);
  stream.sent_revision = revision;
  PostHead(stream, {.header = MakeHeader(revision), .watch_id = watch_id});
}

bool Shard::RespondToProgressRequests() {
  bool did = false;
  for (auto at = progress_wanted_.begin(); at != progress_wanted_.end();) {
    Stream& stream = *Find(*at);
    MS_FAILPOINT(beforeProgressIfSync);
    const bool unwatched = stream.stopped || stream.live_watchers == 0;
    const std::optional<int64_t> revision = ProgressRevision(stream);
    if (!unwatched && !revision.has_value()) {
      ++at;
      continue;
    }
    at = progress_wanted_.erase(at);
    did = true;
    if (!unwatched) {
      PostProgress(stream, -1, *revision);
      stream.progress_revision = *revision;
      PlanFollowUps(stream);
    }
  }
  return did;
}

void Shard::PlanFollowUps(Stream& stream) {
  const auto notifies = [](const auto& entry) { return entry.second->progress_notify; };
  if (!p_.options.follow_ups || stream.watchers.size() > kFollowUpWatchersMax ||
      std::none_of(stream.watchers.begin(), stream.watchers.end(), notifies)) {
    return;
  }
  revision_reads_.Subscribe(stream.options.owner, stream.number, stream.progress_revision);
  stream.requested_at = now_;
  stream.wait_before_request = stream.unexplained_wait;
  if (stream.revision_read_at.has_value()) {
    const auto allowed = stream.gets_reads_from_others ? kPassedReadToRequest : kReadToRequest;
    stream.unexplained_wait =
        std::clamp(stream.unexplained_wait + (now_ - *stream.revision_read_at) - allowed,
                   std::chrono::nanoseconds::zero(), kFollowUpPeriod);
    if (stream.unexplained_wait.count() == 0) {
      return;  // This member sees all reads, so rounds would only cost the client processor time.
    }
  }
  AskOthers(stream);
  JoinRounds(stream);
}

void Shard::AskOthers(Stream& stream) {
  // Only a stream with one watcher has a topic, and the API server has no others.
  if (p_.others == nullptr || stream.watchers.size() != 1 || now_ < stream.next_ask) {
    return;
  }
  const ReadTopic topic = TopicOf(stream.options.host, stream.watchers.begin()->second->range.key);
  if (stream.topic != topic) {
    topics_.erase({stream.topic.value_or(0), stream.number});
    topics_.emplace(topic, stream.number);
    stream.topic = topic;
    stream.gets_reads_from_others = false;
  }
  stream.next_ask = now_ + kAskInterval;
  p_.others->WantReads(topic);
}

void Shard::HandleReadsElsewhere(const std::vector<RevisionRead>& reads) {
  for (const RevisionRead& read : reads) {
    for (auto at = topics_.lower_bound({read.topic, 0});
         at != topics_.end() && at->first == read.topic && awaited_.size() < kAwaitedMax; ++at) {
      Stream& stream = *Find(at->second);
      if (!std::exchange(stream.gets_reads_from_others, true)) {
        stream.unexplained_wait = stream.wait_before_request = {};
      }
      if (const auto requested = std::exchange(stream.requested_at, std::nullopt);
          requested && now_ - *requested <= kPassedReadToRequest) {
        stream.unexplained_wait = std::max(stream.wait_before_request - kPassedReadToRequest,
                                           std::chrono::nanoseconds::zero());
        if (stream.unexplained_wait.count() == 0) {
          follow_up_until_.erase(stream.number);
        }
      }
      stream.revision_read_at = now_;
      awaited_.emplace(read.revision, stream.number);
    }
  }
}

bool Shard::FollowUpReads(absl::btree_set<uint64_t> streams) {
  while (!awaited_.empty() && awaited_.begin()->first <= seen_) {
    streams.insert(awaited_.begin()->second);
    awaited_.erase(awaited_.begin());
  }
  for (const uint64_t number : streams) {
    Stream* stream = Find(number);
    if (stream == nullptr || stream->live_watchers == 0 ||
        stream->watchers.size() > kReadFollowUpWatchersMax) {
      continue;
    }
    stream->revision_read_at = now_;
    FollowUp(*stream);
    if (stream->progress_revision < seen_) {
      JoinRounds(*stream);  // The stream is blocked or catching up, and the rounds try again.
    }
  }
  return !streams.empty();
}

void Shard::JoinRounds(const Stream& stream) {
  follow_up_until_[stream.number] = now_ + kFollowUpPeriod;
  followed_up_ = std::min(followed_up_, stream.progress_revision);
}

bool Shard::SendFollowUps() {
  if (!FollowUpsPending() || now_ < next_follow_up_) {
    return false;
  }
  followed_up_ = seen_;
  int64_t visited = 0;
  for (auto at = follow_up_until_.begin(); at != follow_up_until_.end();) {
    Stream& stream = *Find(at->first);
    if (now_ > at->second || stream.live_watchers == 0 ||
        stream.watchers.size() > kFollowUpWatchersMax) {
      at = follow_up_until_.erase(at);
      continue;
    }
    ++at;
    if (stream.progress_revision < seen_) {
      FollowUp(stream);
      visited += static_cast<int64_t>(stream.watchers.size());
      // If the stream is blocked or catching up, it is still behind, and the next round retries.
      followed_up_ = std::min(followed_up_, stream.progress_revision);
    }
  }
  if (visited > 0) {
    next_follow_up_ = now_ + std::max(kFollowUpPauseMin, visited * kFollowUpPausePerWatcher);
  }
  return true;
}

// A follow-up carries the watcher's ID, like a periodic notification. With the ID -1, a client could
// mistake it for the response to a later request, which must report a later revision.
void Shard::FollowUp(Stream& stream) {
  const std::optional<int64_t> revision = ProgressRevision(stream);
  if (!revision.has_value() || *revision <= stream.progress_revision) {
    return;
  }
  stream.progress_revision = *revision;
  for (const auto& [id, watcher] : stream.watchers) {
    if (watcher->progress_notify && watcher->state != Watcher::State::kCompacted &&
        watcher->last_event_revision < *revision) {
      PostProgress(stream, id, *revision);
    }
  }
}

bool Shard::RunTimers() {
  const MonoTime now = now_;
  bool did = false;
  while (!ticks_.empty() && ticks_.begin()->first <= now) {
    did = true;
    Stream& stream = *Find(ticks_.begin()->second);
    ticks_.erase(ticks_.begin());
    stream.next_tick =
        std::max(stream.next_tick + stream.tick_interval, now + stream.tick_interval / 2);
    ticks_.emplace(stream.next_tick, stream.number);
    for (const auto& [id, watcher] : stream.watchers) {
      if (!watcher->progress_notify || watcher->state != Watcher::State::kSynced) {
        continue;
      }
      if (!watcher->sent_since_tick && !stream.credit.blocked() &&
          watcher->start_revision <= seen_) {
        PostProgress(stream, id, seen_);
      }
      watcher->sent_since_tick = false;
    }
  }
  return did;
}

}  // namespace mainstay::watch
