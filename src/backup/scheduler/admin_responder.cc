#include "backup/scheduler/admin_responder.h"

#include <algorithm>
#include <utility>

#include "fmt/format.h"

#include "backup/restore/inventory.h"
#include "backup/scheduler/full_backup.h"
#include "backup/scheduler/target_check.h"

namespace mainstay::backup {

AdminResponder::AdminResponder(Settings settings,
                               bool archives_wal,
                               StatusOr<FrameCodec> codec,
                               Environment env)
    : settings_(std::move(settings)),
      archives_wal_(archives_wal),
      env_(std::move(env)),
      activity_(env_.clock),
      codec_(std::move(codec)) {}

AdminResponder::~AdminResponder() {
  stopping_ = true;
}

void AdminResponder::SetCodec(StatusOr<FrameCodec> codec) {
  MutexLock lock(mu_);
  codec_ = std::move(codec);
}

StatusOr<FrameCodec> AdminResponder::CurrentCodec() {
  MutexLock lock(mu_);
  return codec_;
}

void AdminResponder::Respond(const BackupPartRequest& request, MemberBackups& out) {
  if (request.has_now()) {
    *out.mutable_job() = activity_.Request(request.now().request_id());
  } else if (request.has_list() && request.list().member_id() == out.id()) {
    *out.mutable_job() = Poll(request.list().request_id(), request);
  } else if (request.has_check()) {
    *out.mutable_job() = Poll(request.check().request_id(), request);
  }
  out.set_target(LegibleText(PrintableUrl(settings_)));
  const StatusOr<FrameCodec> codec = CurrentCodec();
  out.set_encrypted(!codec.ok() || codec->encrypts());
  for (const std::string& id : codec.value_or(FrameCodec()).KeyIds()) {
    out.add_key_ids(id);
  }
  out.set_interval_ms(WholeMilliseconds(settings_.every));
  out.set_log_interval_ms(WholeMilliseconds(settings_.log_every));
  out.set_archives_wal(archives_wal_);
  activity_.Describe(&out);
}

BackupJob AdminResponder::Poll(uint64_t id, const BackupPartRequest& request) {
  const MonoTime now = env_.clock.Now();
  MutexLock lock(mu_);
  if (const auto known = std::ranges::find(jobs_, id, &Job::id); known != jobs_.end()) {
    known->repeated_at = now;
    return known->result;
  }
  jobs_.remove_if([now](const Job& job) {
    return job.result.state() != BackupJob::RUNNING && now - job.repeated_at.load() > kJobLifetime;
  });
  if (jobs_.size() == kJobsMax) {
    // Jobs run in their order, so the oldest one has ended if any has.
    if (const BackupJob::State oldest = jobs_.front().result.state();
        oldest == BackupJob::WAITING || oldest == BackupJob::RUNNING) {
      BackupJob refused;
      refused.set_state(BackupJob::FAILED);
      refused.set_refused(true);
      refused.set_error(
          fmt::format("{} other commands are waiting for the target; try again later", kJobsMax));
      return refused;
    }
    jobs_.pop_front();
  }
  Job& job = jobs_.emplace_back();
  job.id = id;
  job.request = request;
  job.result.set_state(BackupJob::WAITING);
  job.repeated_at = now;
  if (handle_ == nullptr) {
    handle_ = env_.start_task("backup-admin", task_);
  }
  handle_->Wake();
  return job.result;
}

MonoTime AdminResponder::RunNextJob() {
  std::list<Job>::iterator job;
  {
    MutexLock lock(mu_);
    job = std::ranges::find(jobs_, BackupJob::WAITING,
                            [](const Job& one) { return one.result.state(); });
    if (job == jobs_.end() || stopping_) {
      return kNever;
    }
    job->result.set_state(BackupJob::RUNNING);
  }
  StatusOr<BackupJob> result = Run(*job);
  MutexLock lock(mu_);
  if (absl::IsCancelled(result.status())) {
    jobs_.erase(job);
  } else {
    job->result = result.ok() ? *std::move(result) : FailedJob(result.status());
  }
  return env_.clock.Now();
}

StatusOr<BackupJob> AdminResponder::Run(const Job& job) {
  const Clock& clock = env_.clock;
  const auto abandoned = [&] { return clock.Now() - job.repeated_at.load() > kJobLifetime; };
  const WorkControl control([&, end = clock.Now() + kJobTimeMax](size_t) {
    if (stopping_ || (job.request.has_list() && abandoned())) {
      return absl::CancelledError();
    }
    return clock.Now() < end
               ? absl::OkStatus()
               : Unavailable(fmt::format("the target took over {} minutes", kJobTimeMax.count()));
  });
  if (abandoned()) {
    return absl::CancelledError();
  }
  MS_ASSIGN_OR_RETURN(const FrameCodec codec, CurrentCodec());
  BackupJob out;
  if (job.request.has_list()) {
    MS_ASSIGN_OR_RETURN(const std::unique_ptr<objstore::Target> target,
                        env_.open_target(settings_.url, settings_.credentials_file, control));
    MS_ASSIGN_OR_RETURN(*out.mutable_listing(),
                        ReadListing(*target, codec, clock, activity_.directory(),
                                    job.request.list().current_only()));
  } else {
    MS_ASSIGN_OR_RETURN(*out.mutable_check(),
                        CheckTarget(env_, settings_, codec, activity_.directory(), control));
  }
  out.set_state(BackupJob::DONE);
  return out;
}

}  // namespace mainstay::backup
