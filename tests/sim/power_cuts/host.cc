#include "tests/sim/power_cuts/host.h"

#include <pthread.h>

#include <utility>

#include "fmt/format.h"

#include "store/backend/value_log_segment.h"

namespace mainstay::sim {
namespace {

constexpr std::array<std::string_view, 7> kStepNames = {
    "create", "write", "resize", "sync", "rename to", "remove", "sync directory"};

// Returns the activity of a disk operation on a background thread. RocksDB runs flushes on its
// high-priority threads, and compactions on its low-priority threads.
Activity ActivityOfThisThread(const DiskStep& step) {
  std::array<char, 16> name{};
  pthread_getname_np(pthread_self(), name.data(), name.size());
  const std::string_view thread(name.data());
  if (thread.starts_with("rocksdb:low") ||
      (step.kind == DiskStep::Kind::kRemove && step.path.ends_with(".sst"))) {
    return Activity::kTableCompaction;
  }
  return thread.starts_with("rocksdb:high") ? Activity::kFlush
         : step.path.ends_with(".rec")      ? Activity::kValueLog
                                            : Activity::kOther;
}

}  // namespace

Host::Host(Params params) : p_(std::move(params)), clock_(p_.world, 0) {
  p_.rocks.environment = &disk_.environment();
}

Host::~Host() {
  disk_.disk().PowerOff();
  Stop();
}

StatusOr<std::unique_ptr<backend::Backend>> Host::OpenStore(const std::string& dir) {
  store_dir_ = dir;
  if (incarnation_->server != nullptr) {
    phase_ = Activity::kSnapshotInstall;
  }
  return backend::OpenRocks(dir, p_.rocks);
}

Status Host::Start() {
  phase_ = Activity::kRecovery;
  installs_ = 0;
  incarnation_ = std::make_unique<Incarnation>(p_.world, clock_, Latencies());
  incarnation_->peers =
      p_.network.NewPeers(p_.number, incarnation_->process, clock_, [this] { return powered(); });
  const Status opened =
      incarnation_->Open(p_.options, disk_.environment().files,
                         [this](const std::string& dir) { return OpenStore(dir); });
  if (!opened.ok()) {
    incarnation_.reset();
    return opened;
  }
  incarnation_->server->OnFatal([this](const Status& status) {
    if (powered()) {
      p_.world.Violation(fmt::format("{} exits: {}", p_.options.name, Message(status)));
    }
  });
  incarnation_->server->Start();
  return absl::OkStatus();
}

void Host::Stop() {
  if (running()) {
    phase_ = Activity::kShutdown;
    incarnation_->Stop();
    incarnation_.reset();
  }
}

bool Host::TakeInstall() {
  const uint64_t installs = server().stores_installed();
  if (std::exchange(installs_, installs) == installs) {
    return false;
  }
  phase_ = Activity::kOther;
  return true;
}

Activity Host::ActivityOfMember(const DiskStep& step) const {
  const auto has = [&](std::string_view part) { return step.path.find(part) != step.path.npos; };
  if (has("/member/wal") || has("/member/log.")) {
    return Activity::kWal;
  }
  if (has("/member/store") && step.path != store_dir_ && !has(store_dir_ + "/")) {
    return Activity::kSnapshotInstall;  // The store that a snapshot has replaced is being removed.
  }
  if (has("/key-index")) {
    return Activity::kCheckpoint;
  }
  if (step.path.ends_with(".rec")) {
    return step.kind == DiskStep::Kind::kRename || step.kind == DiskStep::Kind::kRemove
               ? Activity::kGarbageCollection
               : Activity::kValueLog;
  }
  return has(backend::ValueLogSegment::kUnfinishedName) ? Activity::kGarbageCollection
         : step.kind == DiskStep::Kind::kSyncDir        ? previous_
                                                        : Activity::kOther;
}

Activity Host::Observe(const DiskStep& step) {
  Activity activity = phase_;
  if (activity == Activity::kOther && std::this_thread::get_id() == world_thread_) {
    activity = previous_ = ActivityOfMember(step);
  } else if (activity == Activity::kOther) {
    activity = ActivityOfThisThread(step);
  }
  p_.journal.Add(fmt::format("  {} {} ({})", kStepNames.at(static_cast<size_t>(step.kind)),
                             step.path, kActivityNames.at(static_cast<size_t>(activity))));
  return activity;
}

void Host::PlanCut(Activity activity, uint64_t skipped, uint64_t delay) {
  disk_.disk().PowerOffWhen([=, this, due = false](const DiskStep& step) mutable {
    const Activity current = Observe(step);
    due = due || (current == activity && skipped-- == 0);
    if (!due || delay-- > 0) {
      return false;
    }
    interrupted_ = current;
    p_.journal.Add(fmt::format("{} loses power during that operation", p_.options.name));
    return true;
  });
}

void Host::CancelCut() {
  PlanCut(Activity::kOther, UINT64_MAX, 0);
}

Activity Host::PowerCycle(Survival survival, Random& random) {
  disk_.disk().PowerOff();
  p_.network.DetachSilently(p_.number);
  Stop();
  disk_.disk().PowerOn(survival, random);
  p_.journal.Add(fmt::format("{} restarts with sim::Survival number {}", p_.options.name,
                             static_cast<int>(survival)));
  return interrupted_.exchange(Activity::kOther);
}

}  // namespace mainstay::sim
