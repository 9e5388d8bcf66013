#include "backup/scheduler/indexer.h"

#include <algorithm>
#include <utility>

#include "base/common/log.h"

namespace mainstay::backup {
namespace {

// A delta ends after this time or this many revisions, unless a compaction ends it sooner. Longer
// deltas would compress better, but a restore has to replay the WAL after the last one.
constexpr std::chrono::minutes kCutPeriod{5};
constexpr int64_t kCutRevisions = 200'000;
// While so many cuts wait, a compaction waits for kCutCheckPeriod. Otherwise a burst of compactions
// could reach kWaitingCutsMax within a second, and cause a gap.
constexpr size_t kEarlyCutsMax = 16;
// Waiting cuts keep the disk space of compacted values in use, so they are dropped at these limits.
constexpr size_t kWaitingCutsMax = kEarlyCutsMax + 256;
constexpr std::chrono::minutes kCutWaitMax{10};
// After a timeout, a writer has this long to delete the parts of its table.
constexpr std::chrono::minutes kCleanupTime{1};
// The index may outlast the archived WAL by this part of its retention. Tables expire only after a
// full backup, so images that come more often than those would only pile up.
constexpr int kImagesPerRetention = 7;

}  // namespace

Indexer::Indexer(const Environment& env,
                 MemberSource& member,
                 const Settings& settings,
                 const Retention& retention,
                 const FrameCodec& codec,
                 const BackupMetrics& metrics)
    : env_(env),
      member_(member),
      settings_(settings),
      policy_{.image_age_max =
                  std::max(std::chrono::milliseconds(retention.log) / kImagesPerRetention,
                           std::chrono::ceil<std::chrono::milliseconds>(settings.every))},
      codec_(codec),
      metrics_(metrics),
      backoff_(settings.log_every, std::max(settings.every, settings.log_every)) {
  write_handle_ = env_.start_task("backup-index", write_task_);
  cut_handle_ = env_.start_task("backup-cut", cut_task_);
  member_.OnCompaction([this] { cut_handle_->Wake(); });
}

Indexer::~Indexer() {
  member_.OnCompaction(nullptr);
  Follow({}, 0);
  cut_handle_.reset();
  write_handle_.reset();
}

void Indexer::Follow(const LineageDir& dir, uint32_t timeline) {
  const Place place = timeline == 0 ? Place() : Place{dir, timeline};
  MutexLock lock(mu_);
  if (std::exchange(place_, place) != place) {
    cuts_.clear();
    // The last writer, or this one, may have stopped because its store was faulty. Without an image,
    // what it wrote before that was noticed would be part of all later states.
    wants_cut_ = wants_image_ = true;
    cut_handle_->Wake();
  }
}

void Indexer::RequestImage() {
  MutexLock lock(mu_);
  wants_cut_ = wants_image_ = true;
}

bool Indexer::is_working() const {
  MutexLock lock(mu_);
  return !is_failing_ && !is_in_doubt_;
}

MonoTime Indexer::CutIfDue() {
  const MonoTime now = env_.clock.Now();
  const MemberSource::Condition condition = member_.condition();
  Place place;
  {
    MutexLock lock(mu_);
    place = place_;
    is_in_doubt_ = place.timeline != 0 && (!condition.healthy || condition.corrupt_alarm);
    wants_image_ = wants_image_ || is_in_doubt_;
    if (place.timeline == 0 || now < paused_until_ || is_in_doubt_) {
      cuts_.clear();
      held_.reset();
      wants_cut_ = true;
      return place.timeline == 0 ? kNever : now + settings_.log_every;
    }
    if (now < next_check_ && cuts_.size() >= kEarlyCutsMax) {
      return next_check_;
    }
  }
  const member::PinnedState state = member_.Pin();
  const StoreCut cut = StoreCut::Of(state, env_.clock.WallNow());
  // The previous view has kept the versions that the cut needs. An active view would also keep the
  // index nodes that writes replace, without a limit.
  held_ = state.view.Hold();
  MutexLock lock(mu_);
  if (place == place_ && (wants_cut_ || now >= next_cut_ || cut.compact_revision > cut_revision_ ||
                          cut.revision >= cut_revision_ + kCutRevisions)) {
    if (cuts_.empty() || cuts_.size() >= kWaitingCutsMax || now > cuts_since_ + kCutWaitMax) {
      cuts_.clear();
      cuts_since_ = now;
    }
    cuts_.push_back(cut);
    wants_cut_ = false;
    cut_revision_ = cut.revision;
    next_cut_ = now + std::min<MonoTime>(kCutPeriod, settings_.every);
    write_handle_->Wake();
  }
  return next_check_ = now + kCutCheckPeriod;
}

MonoTime Indexer::WriteIfDue() {
  const MonoTime began = env_.clock.Now();
  std::vector<StoreCut> cuts;
  Place place;
  bool wants_image = false;
  if (MutexLock lock(mu_); cuts_.empty() || began < next_write_) {
    return cuts_.empty() ? kNever : next_write_;
  } else {
    for (; !cuts_.empty() &&
           (cuts.empty() || cuts_.front().revision - cuts.front().revision < kCutRevisions / 2);
         cuts_.pop_front()) {
      cuts.push_back(cuts_.front());
    }
    // The image must not come from a cut that precedes the request.
    wants_image = wants_image_ && cuts_.empty() && !wants_cut_;
    wants_image_ = wants_image_ && !wants_image;
    place = written_place_ = place_;
    cuts_since_ = began;
    deadline_ = began + settings_.timeout;
  }
  const Status status = Write(place, cuts, wants_image);
  MutexLock lock(mu_);
  if (status.ok()) {
    is_failing_ = false;
    backoff_.Reset();
    // Frequent compactions must not fill the target with tiny tables.
    return next_write_ = began + settings_.log_every;
  }
  wants_image_ = wants_image_ || wants_image;
  if (place != place_) {
    return began;
  }
  metrics_.index_failures.Add();
  MS_LOG(kWarn, "failed to extend the history index")
      .Error(Message(status))
      .Str("advice", "questions about this period may replay the backups, which is slower");
  next_write_ = env_.clock.Now() + backoff_.NextPause();
  // The cuts get one more attempt. After that, nothing stays pinned during a pause.
  if (std::exchange(is_failing_, true)) {
    cuts_.clear();
    paused_until_ = next_write_;
  } else {
    cuts_.insert(cuts_.begin(), cuts.begin(), cuts.end());
  }
  return next_write_;
}

Status Indexer::Write(const Place& place, const std::vector<StoreCut>& cuts, bool wants_image) {
  if (target_ == nullptr) {
    MS_ASSIGN_OR_RETURN(target_,
                        env_.open_target(settings_.url, settings_.credentials_file, control_));
  }
  if (std::exchange(writer_place_, place) != place) {
    writer_.emplace(
        Archive(*target_, codec_, place.dir), place.timeline, policy_, env_.random,
        [this](raft::EntryId entry) { return FindPoint(entry); }, control_);
  }
  MS_ASSIGN_OR_RETURN(const int64_t end, writer_->Add(cuts, wants_image));
  metrics_.index_revision.Set(static_cast<double>(end));
  return absl::OkStatus();
}

StatusOr<LogPoint> Indexer::FindPoint(raft::EntryId entry) const {
  // A member can apply an entry before it has replaced an older one at that index in its WAL.
  const auto logged = member_.ReadLog(entry.index, entry.index.Next(), 0);
  return logged.ok() && logged->front().term == entry.term ? PointAt(member_, entry.index.value())
                                                           : LogPoint();
}

Status Indexer::CheckMayWrite() {
  MutexLock lock(mu_);
  if (place_ != written_place_) {
    return absl::CancelledError("this member no longer writes the backups");
  }
  if (env_.clock.Now() < deadline_) {
    return absl::OkStatus();
  }
  deadline_ = env_.clock.Now() + kCleanupTime;
  return absl::DeadlineExceededError("it took longer than --backup-timeout");
}

}  // namespace mainstay::backup
