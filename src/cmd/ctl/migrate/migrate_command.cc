// Implements `mainstayctl migrate`, which copies a running cluster (the source) into a new Mainstay
// cluster and then hands over to the new cluster. See docs/migration/live.md.
//
// The command writes to the new cluster with requests called steps (migrationpb::StepRequest). Each
// attempt is a numbered session, and the new cluster rejects the steps of earlier sessions. To
// "close" the source, the command raises a CORRUPT alarm on purpose, because that makes etcd reject
// writes. The copy is "sealed" when it is complete and accepts no more changes. The new cluster is
// "opened" when it starts to serve clients.
//
// The handover is the final switch from the source to the new cluster. It follows these rules, so
// that the two clusters never accept writes at the same time:
// 1. Session n closes the source. The alarm's member ID identifies the migration and session n.
// 2. While the source is closed, session n copies the remaining changes and seals the copy. Only a
//    sealed copy can be opened.
// 3. The alarm of session n is cleared only if n certainly has not sealed the copy, or after a
//    later session has begun. In the second case the new cluster rejects every step of n.
//
// The new cluster has no authentication until the source's users have been copied, so anyone who
// can connect may write to it. Each run of the command therefore marks its steps with a random
// session key, and verifies or replaces all data that it did not write itself.
#include <openssl/rand.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/error_table.h"
#include "base/common/sha256.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/migrate/migrate_copy.h"
#include "cmd/session/diagnosis.h"
#include "cmd/session/session.h"

namespace mainstay::cli {
namespace {

using migrationpb::StepRequest;

constexpr std::chrono::milliseconds kFollowRound(100);
constexpr std::chrono::seconds kFollowSyncInterval(5);
constexpr std::chrono::milliseconds kMigrateRetryPause(250);
constexpr std::chrono::seconds kStopSourceTimeMax(60);
constexpr int kHashAttemptsMax = 5;
constexpr int kRehearsalsMax = 20;
constexpr int kPausesMax = 3;
constexpr int kSessionBits = 32;

// The migration blocks writes to the source cluster by raising a CORRUPT alarm on purpose. This
// function returns the fake member ID for that alarm, which shows who raised it. The high 32 bits
// identify the migration (`tag`), and the low 32 bits number the attempt (`session`).
uint64_t AlarmIdOf(const migrationpb::State& state) {
  return uint64_t{state.tag()} << kSessionBits | state.session();
}

std::string NewSessionKey() {
  unsigned char key[32];
  MS_CHECK(RAND_bytes(key, sizeof key) == 1);
  return {std::begin(key), std::end(key)};
}

client::Options WithFirstEndpoint(client::Options options) {
  options.endpoints.resize(1);
  return options;
}

bool IsWorthRetrying(const Status& status) {
  return absl::IsAborted(status) || absl::IsUnavailable(status) ||
         absl::IsDeadlineExceeded(status) || absl::IsCancelled(status) || absl::IsUnknown(status) ||
         EtcdErrorOf(status) == Error::kTooManyRequests;
}

// Ignores SIGINT, SIGTERM and SIGHUP during its lifetime. It is used while the migration blocks
// client writes on the source cluster. If Ctrl-C killed the process then, nobody would lift the
// block, and neither cluster would accept writes.
class IgnoredSignals {
 public:
  IgnoredSignals() {
    for (auto& [number, before] : handlers_) {
      // Install an empty handler instead of SIG_IGN. The --stop-source child process would inherit
      // SIG_IGN, and would then ignore these signals too.
      before = std::signal(number, [](int) {});
    }
  }
  ~IgnoredSignals() {
    for (const auto& [number, before] : handlers_) {
      std::signal(number, before);
    }
  }
  IgnoredSignals(const IgnoredSignals&) = delete;
  IgnoredSignals& operator=(const IgnoredSignals&) = delete;

 private:
  std::pair<int, void (*)(int)> handlers_[3] = {
      {SIGINT, nullptr}, {SIGTERM, nullptr}, {SIGHUP, nullptr}};
};

// Runs the operator's shell command for shutting down the source cluster (--stop-source), and waits
// for it. Returns FailedPrecondition if the command fails, and ResourceExhausted if it times out.
// After a timeout, the source cluster may still be shutting down.
Status RunStopCommand(std::string command) {
  std::string shell = "/bin/sh";
  std::string flag = "-c";
  char* const argv[] = {shell.data(), flag.data(), command.data(), nullptr};
  pid_t child = 0;
  // Run the command in its own process group, so that Ctrl-C does not reach it and a timeout can
  // kill all of its processes.
  posix_spawnattr_t attributes;
  ::posix_spawnattr_init(&attributes);
  ::posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETPGROUP);
  const int error = ::posix_spawn(&child, argv[0], nullptr, &attributes, argv, environ);
  ::posix_spawnattr_destroy(&attributes);
  if (error != 0) {
    return ErrnoStatus("--stop-source", error);
  }
  const MonoTime end = SystemClock().Now() + kStopSourceTimeMax;
  int how = 0;
  pid_t ended = 0;
  while ((ended = ::waitpid(child, &how, WNOHANG)) == 0) {
    if (SystemClock().Now() > end) {
      ::kill(-child, SIGKILL);
      return ResourceExhausted("the --stop-source command did not finish within a minute");
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  if (ended < 0) {
    return ErrnoStatus("--stop-source", errno);
  }
  return how == 0 ? absl::OkStatus() : FailedPrecondition("the --stop-source command failed");
}

// Implements one invocation of `mainstayctl migrate`, including its retries.
class LiveMigration {
 public:
  LiveMigration(const FlagSet& flags, client::Options from, client::Options to, CallBudget budget)
      : flags_(flags), from_(std::move(from)), to_(std::move(to)), budget_(budget) {}

  // Attempts the migration, retries after temporary failures, and returns the exit code.
  int Run() {
    Status status = Attempt();
    while (IsWorthRetrying(status) && failures_++ < flags_.Uint("retries")) {
      if (!may_be_closed_) {
        ignored_.reset();
      }
      display_.PrintLine(fmt::format("trying again: {}", Message(status)));
      std::this_thread::sleep_for(kMigrateRetryPause);
      // Switch to the next endpoint of each cluster, in case the current member has failed.
      for (std::vector<std::string>* endpoints : {&from_.endpoints, &to_.endpoints}) {
        std::rotate(endpoints->begin(), endpoints->begin() + 1, endpoints->end());
      }
      status = Attempt();
    }
    display_.Clear();
    if (status.ok()) {
      return kExitOk;
    }
    if (may_be_closed_ || !IsWorthRetrying(status)) {
      SuppressHints();
    }
    return Fail(kExitError,
                fmt::format("{}{}", Message(status),
                            may_be_closed_
                                ? "\nThe source may be closed for writes. Run this command again "
                                  "to finish the handover, or add --abort to reopen the source."
                                : ""));
  }

 private:
  // Makes one attempt at the migration. The new cluster stores the migration's progress, so the
  // attempt continues where the previous one stopped.
  Status Attempt() {
    MS_RETURN_IF_ERROR(ConnectTarget());
    if (own_session_ != 0 && state_.session() > own_session_) {
      may_be_closed_ = false;
      return FailedPrecondition("another mainstayctl migrate has taken over");
    }
    copy_is_trusted_ = copy_is_trusted_ && HasOwnKey(state_);
    if (state_.phase() == migrationpb::State::DONE) {
      return ResumeDone();
    }
    const bool sealed = state_.phase() == migrationpb::State::SEALED;
    may_be_closed_ = may_be_closed_ || sealed;
    if (sealed && !flags_.Bool("abort") && !flags_.Bool("follow")) {
      return ResumeSealed();
    }
    MS_RETURN_IF_ERROR(ConnectSource());
    if (flags_.Bool("abort")) {
      MS_RETURN_IF_ERROR(BeginSession(StepRequest::UNSEAL));
      display_.PrintLine(
          "the migration is aborted: the source has no alarm of this migration, and the new "
          "cluster serves no clients");
      return absl::OkStatus();
    }
    MS_RETURN_IF_ERROR(BeginSession(StepRequest::BEGIN));
    MS_RETURN_IF_ERROR(CheckKnowsSessionKey(to_.endpoints.front(), state_));
    ClusterCopy copy({*source_, *target_, budget_, display_, flags_.String("spool-dir"),
                      WithFirstEndpoint(to_), session_key_},
                     state_);
    MS_RETURN_IF_ERROR(copy.Start(copy_is_trusted_));
    copy_is_trusted_ = true;
    const MonoTime began = SystemClock().Now();
    MS_ASSIGN_OR_RETURN(const int64_t compared, CompareAllMembers(copy));
    const bool hash_is_quick = SystemClock().Now() - began < flags_.Duration("max-pause") / 4;
    display_.PrintLine(fmt::format("the hashes are equal at revision {}", compared));
    return flags_.Bool("follow") ? Follow(copy) : HandOver(copy, hash_is_quick);
  }

  // ---- Connections

  // Connects to the new cluster's member at `endpoint`, and reads the member's migration state into
  // `state`. On return, the member has applied all migration requests that were sent earlier.
  StatusOr<client::MigrationClient> ConnectMember(const std::string& endpoint,
                                                  migrationpb::State* state) {
    client::Options one = to_;
    one.endpoints = {endpoint};
    StatusOr<client::MigrationClient> member = client::MigrationClient::Create(one, budget_.Next());
    const StatusOr<migrationpb::State> found =
        member.ok() ? member->Step({}, budget_.Next()) : member.status();
    if (absl::IsUnimplemented(found.status())) {
      return FailedPrecondition(endpoint +
                                " is not one of the --listen-migration-urls of a Mainstay member");
    }
    if (!found.ok()) {
      return Annotate(found.status(), "--to " + endpoint + ": ");
    }
    if (state_.phase() != migrationpb::State::NONE && found->tag() != state_.tag()) {
      return FailedPrecondition("the endpoints of --to belong to different clusters");
    }
    *state = *found;
    return member;
  }

  Status ConnectTarget() {
    const int64_t before = state_.revision();
    MS_ASSIGN_OR_RETURN(target_, ConnectMember(to_.endpoints.front(), &state_));
    if (state_.phase() == migrationpb::State::COPYING && state_.revision() > before) {
      failures_ = 0;
    }
    return absl::OkStatus();
  }

  // Connects to the first member of the source that responds, and moves its endpoint to the front
  // of `from_`.
  Status ConnectSource() {
    for (size_t tried = 1;; ++tried) {
      const client::Options one = WithFirstEndpoint(from_);
      StatusOr<MigrationSource> source = MigrationSource::Connect(one, budget_);
      if (source.ok()) {
        source_ = *std::move(source);
        return absl::OkStatus();
      }
      if (!IsWorthRetrying(source.status()) || tried == from_.endpoints.size()) {
        return Annotate(source.status(), "--from " + one.endpoints.front() + ": ");
      }
      std::rotate(from_.endpoints.begin(), from_.endpoints.begin() + 1, from_.endpoints.end());
    }
  }

  // ---- Migration requests to the new cluster, and alarms on the source cluster

  // Sends one migration request to the new cluster, and updates `state_` from the response. The
  // request carries the number and the secret key of the current migration attempt (the session).
  Status Step(StepRequest::Action action, StepRequest step = {}) {
    step.set_action(action);
    step.set_session(state_.session());
    step.set_session_key(session_key_);
    // Use a short timeout for SEAL and OPEN, the two final requests of the migration. Neither
    // cluster accepts client writes during these requests. If the member hangs, we must retry on
    // another member soon.
    const bool urgent = action == StepRequest::SEAL || action == StepRequest::OPEN;
    const client::CallOptions call =
        urgent ? client::CallOptions{flags_.Duration("max-pause")} : budget_.Next();
    MS_ASSIGN_OR_RETURN(state_, target_->Step(step, call));
    return absl::OkStatus();
  }

  bool HasOwnKey(const migrationpb::State& state) const {
    return state.session_key_hash() == Hex(Sha256Of(session_key_));
  }

  // Checks that the new cluster's member at `endpoint` has recorded our session key, a random
  // secret that keeps other clients from writing into our migration. Older Mainstay versions ignore
  // the key, so this check fails for them.
  Status CheckKnowsSessionKey(const std::string& endpoint, const migrationpb::State& state) const {
    if (state.session() != own_session_ || HasOwnKey(state)) {
      // Either the member has recorded our session key, or another `migrate` command has started a
      // newer session. The second case needs no error here, because the new cluster will reject our
      // next request.
      return absl::OkStatus();
    }
    return FailedPrecondition(endpoint +
                              " runs an older version of Mainstay than this command; upgrade all "
                              "members of the new cluster");
  }

  bool IsOwnAlarm(const pb::AlarmMember& alarm) const {
    return alarm.alarm() == pb::CORRUPT && alarm.memberid() >> kSessionBits == state_.tag();
  }

  // Starts a new session (a numbered attempt at the migration) on the new cluster. An interrupted
  // session may have left a CORRUPT alarm on the source cluster to block writes, so this method
  // clears such alarms. `action` is BEGIN, or UNSEAL if the copy may already be marked as final.
  Status BeginSession(StepRequest::Action action) {
    StepRequest step;
    step.set_source_cluster_id(source_->cluster_id());
    own_session_ = state_.session() + 1;
    const std::pair before(state_.session(), state_.phase());
    if (const Status begun = Step(action, step); !begun.ok()) {
      // A delayed request from our previous attempt may have changed the new cluster's session
      // number or phase just before this request arrived. Read both again. If they have changed,
      // the failure is temporary, so return Aborted to make Run() retry.
      const bool overtaken = absl::IsFailedPrecondition(begun) && Step(StepRequest::GET).ok() &&
                             std::pair(state_.session(), state_.phase()) != before;
      return overtaken ? Annotate(absl::StatusCode::kAborted, begun) : begun;
    }
    MS_ASSIGN_OR_RETURN(const std::vector<pb::AlarmMember> alarms, source_->Alarms());
    for (const pb::AlarmMember& alarm : alarms) {
      if (IsOwnAlarm(alarm) && alarm.memberid() < AlarmIdOf(state_)) {
        may_be_closed_ = true;
        MS_RETURN_IF_ERROR(source_->Disarm(alarm.memberid()));
        display_.PrintLine("cleared the alarm of an unfinished handover");
      }
    }
    may_be_closed_ = source_stopped_ = false;
    closed_at_.reset();
    ignored_.reset();
    return absl::OkStatus();
  }

  // Fails if the source cluster has an alarm that this migration did not raise. The migration
  // raises a CORRUPT alarm on purpose to block writes, and any other alarm makes that unsafe:
  //   - Another CORRUPT alarm may mean that the source is being migrated to a third cluster.
  //   - If someone disarms a NOSPACE alarm, etcd 3.4 and 3.5 accept writes again, even though the
  //     migration's CORRUPT alarm is still active.
  Status CheckNoOtherAlarm() {
    MS_ASSIGN_OR_RETURN(const std::vector<pb::AlarmMember> alarms, source_->Alarms());
    for (const pb::AlarmMember& alarm : alarms) {
      if (!IsOwnAlarm(alarm)) {
        return FailedPrecondition(fmt::format(
            "the source has an alarm that is not of this migration: memberID:{} alarm:{}",
            alarm.memberid(), pb::AlarmType_Name(alarm.alarm())));
      }
    }
    return absl::OkStatus();
  }

  // ---- Hash comparison

  // Returns the source's current HashKV result. This function also brings the new cluster up to the
  // result's revision and compaction revision, so that the new cluster can compute a comparable
  // hash.
  StatusOr<pb::HashKVResponse> HashSource(ClusterCopy& copy) {
    MS_ASSIGN_OR_RETURN(pb::HashKVResponse hash,
                        source_->client().HashKv(0, budget_.Next(source_->hash_time())));
    if (hash.hash_revision() == 0) {  // etcd before 3.6 does not set hash_revision.
      hash.set_hash_revision(hash.header().revision());
    }
    MS_RETURN_IF_ERROR(copy.CatchUpTo(hash.hash_revision()));
    if (hash.compact_revision() > copy.state().compact_revision()) {
      MS_RETURN_IF_ERROR(copy.CompactAt(hash.compact_revision()));
    }
    return hash;
  }

  Status CompareMember(client::MigrationClient& member,
                       const std::string& endpoint,
                       const pb::HashKVResponse& expected) {
    pb::HashKVRequest request;
    request.set_revision(expected.hash_revision());
    MS_ASSIGN_OR_RETURN(const pb::HashKVResponse found,
                        member.HashKv(request, budget_.Next(source_->hash_time())));
    if (found.hash() == expected.hash()) {
      return absl::OkStatus();
    }
    return DataLoss(
        fmt::format("the hashes differ at revision {}: {} has {}, and {} has {}; check the source "
                    "with `endpoint hashkv --cluster`, and begin again with an empty new cluster",
                    expected.hash_revision(), from_.endpoints.front(), expected.hash(), endpoint,
                    found.hash()));
  }

  // Compares the source cluster's HashKV with that of every member of the new cluster, and returns
  // the compared revision. A mismatch is retried a few times, because it can be temporary. For
  // example, etcd's hash varies during a compaction if all keys have been deleted.
  StatusOr<int64_t> CompareAllMembers(ClusterCopy& copy) {
    for (int attempt = 1;; ++attempt) {
      MS_ASSIGN_OR_RETURN(const pb::HashKVResponse expected, HashSource(copy));
      Status status;
      for (const std::string& endpoint : to_.endpoints) {
        migrationpb::State state;
        MS_ASSIGN_OR_RETURN(client::MigrationClient member, ConnectMember(endpoint, &state));
        MS_RETURN_IF_ERROR(CheckKnowsSessionKey(endpoint, state));
        status.Update(CompareMember(member, endpoint, expected));
      }
      if (!absl::IsDataLoss(status) || attempt == kHashAttemptsMax) {
        MS_RETURN_IF_ERROR(status);
        return expected.hash_revision();
      }
      std::this_thread::sleep_for(kMigrateRetryPause);
    }
  }

  // ---- Following the source's changes, and switching to the new cluster

  // Implements --follow. It keeps copying the source's changes, and returns only on an error.
  Status Follow(ClusterCopy& copy) {
    while (true) {
      MS_RETURN_IF_ERROR(copy.SyncAll());
      failures_ = 0;
      for (int64_t round = 0; round < kFollowSyncInterval / kFollowRound; ++round) {
        for (const MonoTime end = SystemClock().Now() + kFollowRound; SystemClock().Now() < end;) {
          MS_RETURN_IF_ERROR(copy.CopyEvents(kFollowRound));
        }
        MS_RETURN_IF_ERROR(copy.CatchUp());
      }
    }
  }

  // Copies the source cluster's latest changes repeatedly, until one round takes less than a third
  // of --max-pause. This method runs just before writes to the source are blocked, so that little
  // is left to copy during the write pause.
  Status Rehearse(ClusterCopy& copy) {
    for (int round = 0; round < kRehearsalsMax; ++round) {
      const MonoTime began = SystemClock().Now();
      MS_RETURN_IF_ERROR(CheckNoOtherAlarm());
      MS_RETURN_IF_ERROR(copy.SyncAll());
      if (SystemClock().Now() - began < flags_.Duration("max-pause") / 3) {
        return absl::OkStatus();
      }
    }
    return FailedPrecondition(
        "the copy does not come close enough to the source for a handover within --max-pause; "
        "reduce the load, or raise --max-pause");
  }

  // Blocks writes to the source and copies the remaining changes to the new cluster. If `with_hash`
  // is true, it then checks that both clusters have the same HashKV result.
  Status CloseAndCopyRest(ClusterCopy& copy, bool with_hash) {
    MS_RETURN_IF_ERROR(source_->Close(AlarmIdOf(state_)));
    MS_RETURN_IF_ERROR(CheckNoOtherAlarm());
    MS_RETURN_IF_ERROR(copy.SyncAll());
    if (!with_hash) {
      return absl::OkStatus();
    }
    MS_ASSIGN_OR_RETURN(const pb::HashKVResponse expected, HashSource(copy));
    const Status compared = CompareMember(*target_, to_.endpoints.front(), expected);
    // If the hashes differ (DataLoss), return Aborted, so that the source accepts writes again and
    // Run() retries. A mismatch can be temporary. If it is permanent, the next attempt fails at its
    // first hash comparison, without blocking writes again.
    return absl::IsDataLoss(compared) ? Annotate(absl::StatusCode::kAborted, compared) : compared;
  }

  // Clears the CORRUPT alarm that this attempt raised to block writes on the source cluster. If
  // that fails, sets may_be_closed_ to true.
  // REQUIRES: No SEAL request (which marks the copy as final) can have taken effect. A sealed copy
  // may start to serve clients, and both clusters would then accept writes.
  void DisarmUnsealed() {
    const auto disarm = [this] { return source_->Disarm(AlarmIdOf(state_)).ok(); };
    may_be_closed_ = !disarm() && !(ConnectSource().ok() && disarm());
  }

  // Switches from the source cluster to the new cluster. The method blocks writes to the source and
  // copies the remaining changes. It then marks the copy as final (SEAL), and lets the new cluster
  // serve clients (OPEN).
  Status HandOver(ClusterCopy& copy, bool with_hash) {
    if (pauses_ == kPausesMax) {
      return FailedPrecondition(
          "the handover was canceled three times; reduce the load, or raise --max-pause");
    }
    MS_RETURN_IF_ERROR(Rehearse(copy));
    display_.PrintLine("closing the source for writes");
    ignored_.emplace();
    ++pauses_;
    may_be_closed_ = true;
    closed_at_ = SystemClock().Now();
    budget_.end = *closed_at_ + flags_.Duration("max-pause");
    const Status copied = CloseAndCopyRest(copy, with_hash);
    budget_.end = kNever;
    if (!copied.ok()) {
      DisarmUnsealed();
      return Annotate(copied, "the handover failed: ");
    }
    StepRequest seal;
    seal.set_revision(copy.state().revision());
    const Status sealed = Step(StepRequest::SEAL, seal);
    // SEAL marks the copy as final, which allows the new cluster to start accepting writes. So
    // unblock writes to the source only if SEAL was definitely rejected (FailedPrecondition). After
    // any other error, SEAL may still take effect, and both clusters could then accept writes.
    if (absl::IsFailedPrecondition(sealed)) {
      DisarmUnsealed();
    }
    MS_RETURN_IF_ERROR(sealed);
    MS_RETURN_IF_ERROR(StopSourceAndOpen());
    if (copy.leases_unchecked() > 0) {
      display_.PrintLine(
          fmt::format("the pause was too short to recheck {} leases without keys; a lease that was "
                      "just revoked and granted again with the same ID keeps its earlier TTL",
                      copy.leases_unchecked()));
    }
    return absl::OkStatus();
  }

  // Shuts down the source cluster with the --stop-source command, if given, and then lets the new
  // cluster serve clients. If the command fails, the source's writes are unblocked instead. After a
  // timeout they stay blocked, because the source may still be shutting down.
  Status StopSourceAndOpen() {
    if (!ignored_) {
      ignored_.emplace();
    }
    if (!flags_.String("stop-source").empty() && !source_stopped_) {
      if (const Status stopped = RunStopCommand(flags_.String("stop-source")); !stopped.ok()) {
        if (absl::IsResourceExhausted(stopped)) {
          return stopped;
        }
        Status back = ConnectSource();
        back = back.ok() ? BeginSession(StepRequest::UNSEAL) : back;
        return back.ok() ? stopped
                         : Annotate(absl::StatusCode::kFailedPrecondition, stopped, "",
                                    fmt::format("; {}", Message(back)));
      }
      source_stopped_ = true;
    }
    MS_RETURN_IF_ERROR(Step(StepRequest::OPEN));
    return ReportDone();
  }

  // Returns true if the source cluster still rejects writes and has not changed since it was
  // copied. The migration blocks writes by raising a CORRUPT alarm on purpose. That alarm must be
  // the source's only one, and both clusters must be at the same revision.
  StatusOr<bool> SourceIsStillClosed() {
    MS_ASSIGN_OR_RETURN(const std::vector<pb::AlarmMember> alarms, source_->Alarms());
    MS_ASSIGN_OR_RETURN(const int64_t head, source_->Head());
    return head == state_.revision() && alarms.size() == 1 &&
           alarms[0].memberid() == AlarmIdOf(state_);
  }

  // Returns true if the new cluster has the same keys, history, users, roles and leases as the
  // source cluster. If this process wrote or verified the whole copy, no check is needed. If not,
  // the method downloads a snapshot from each cluster and compares the two.
  StatusOr<bool> SealedCopyEqualsSource() {
    if (copy_is_trusted_) {
      return true;
    }
    display_.PrintLine("verifying the copy that an earlier run has sealed");
    const std::string& spool_dir = flags_.String("spool-dir");
    MS_ASSIGN_OR_RETURN(const SnapshotContent expected,
                        FetchContent(*source_, WithFirstEndpoint(from_), budget_, spool_dir));
    MS_ASSIGN_OR_RETURN(const SnapshotContent found,
                        FetchContent(*source_, WithFirstEndpoint(to_), budget_, spool_dir));
    return found == expected;
  }

  // Finishes a migration that was interrupted after the copy was marked as final (sealed). If the
  // copy still matches the source cluster, the new cluster starts to serve clients. If it differs,
  // the source accepts writes again, and the method returns Aborted so that Run() resumes copying.
  Status ResumeSealed() {
    if (source_stopped_) {
      return StopSourceAndOpen();
    }
    const Status reached = ConnectSource();
    if (IsWorthRetrying(reached)) {
      return flags_.Bool("source-is-gone")
                 ? StopSourceAndOpen()
                 : FailedPrecondition(
                       "the copy is sealed, but the source does not respond; if the source is "
                       "permanently stopped and its alarm was never disarmed, add "
                       "--source-is-gone");
    }
    MS_RETURN_IF_ERROR(reached);
    MS_ASSIGN_OR_RETURN(const bool closed, SourceIsStillClosed());
    MS_ASSIGN_OR_RETURN(const bool same_users,
                        source_->HasAuthState(state_.auth_revision(), state_.auth_enabled()));
    MS_ASSIGN_OR_RETURN(const bool equal,
                        closed&& same_users ? SealedCopyEqualsSource() : StatusOr<bool>(false));
    // Check once more that the source cluster rejects writes. The migration raised a CORRUPT alarm
    // to block them, but an operator may have disarmed it during the slow comparison above.
    MS_ASSIGN_OR_RETURN(const bool still_closed, SourceIsStillClosed());
    if (equal && still_closed) {
      return StopSourceAndOpen();
    }
    MS_RETURN_IF_ERROR(BeginSession(StepRequest::UNSEAL));
    return absl::AbortedError("the sealed copy differs from the source");
  }

  // Handles a rerun of a finished migration, whose new cluster already serves clients. The method
  // fails if the source cluster accepts writes too, because the two clusters would diverge. That
  // happens if an operator has cleared the alarm that blocked the source's writes.
  Status ResumeDone() {
    may_be_closed_ = false;
    if (flags_.Bool("abort") || flags_.Bool("follow")) {
      return FailedPrecondition(
          "the handover is done, and the source is out of date; to return to etcd, see "
          "docs/migration/rollback.md");
    }
    if (source_stopped_) {
      return ReportDone();
    }
    const Status reached = ConnectSource();
    if (IsWorthRetrying(reached)) {
      display_.PrintLine(
          fmt::format("cluster {:x} was already handed over at revision {}; --from does not "
                      "respond, and was not checked",
                      state_.source_cluster_id(), state_.revision()));
      return absl::OkStatus();
    }
    MS_RETURN_IF_ERROR(reached);
    MS_ASSIGN_OR_RETURN(const bool closed, SourceIsStillClosed());
    if (!closed) {
      return FailedPrecondition(
          "the new cluster has been serving clients since an earlier handover, but this source is "
          "not closed by it; stop one of the two clusters");
    }
    if (!flags_.String("stop-source").empty()) {
      MS_RETURN_IF_ERROR(RunStopCommand(flags_.String("stop-source")));
    }
    return ReportDone();
  }

  Status ReportDone() {
    std::string line = fmt::format("handed over at revision {}", state_.revision());
    if (closed_at_) {
      const auto pause =
          std::chrono::ceil<std::chrono::milliseconds>(SystemClock().Now() - *closed_at_);
      line += fmt::format("; writes paused for {} ms", pause.count());
    }
    display_.PrintLine(line);
    if (flags_.String("stop-source").empty()) {
      display_.PrintLine(
          "stop the old cluster now; until then, its clients read stale data and their writes "
          "fail. Never disarm its alarm");
    }
    return absl::OkStatus();
  }

  const FlagSet& flags_;
  // Client options for the source (from_) and for the new cluster (to_). Requests go to the first
  // endpoint in each list.
  client::Options from_, to_;
  CallBudget budget_;
  MigrationDisplay display_;
  std::optional<MigrationSource> source_;
  std::optional<client::MigrationClient> target_;
  // The migration state that the new cluster last reported to this class. While a ClusterCopy is
  // copying data, ClusterCopy::state() is more recent.
  migrationpb::State state_;
  // Number of the last session (migration attempt) that this process has tried to start, or 0 if
  // there is none. A higher number on the new cluster means that another `migrate` command has
  // taken over.
  uint32_t own_session_ = 0;
  const std::string session_key_ = NewSessionKey();
  // True if this process has written or verified all data in the new cluster. Otherwise the data
  // must be compared with the source cluster. Anyone could have written it, because the new cluster
  // has no authentication until the source's users have been copied.
  bool copy_is_trusted_ = false;
  uint64_t failures_ = 0;  // Failed attempts since the copy last made progress.
  // Number of times that this process has tried the handover, the final phase that pauses writes to
  // the source.
  int pauses_ = 0;
  // The time at which this process began to block writes to the source cluster.
  std::optional<MonoTime> closed_at_;
  std::optional<IgnoredSignals> ignored_;
  // True if the source cluster may be rejecting writes because of the CORRUPT alarm that the
  // migration raises on purpose.
  bool may_be_closed_ = false;
  bool source_stopped_ = false;  // True once --stop-source has succeeded.
};

int RunLiveMigrate(Invocation& in) {
  const FlagSet& flags = in.flags;
  if (!in.args.empty() || flags.Strings("from").empty() || flags.Strings("to").empty()) {
    return Fail(kExitBadArguments, "migrate needs --from and --to, and takes no arguments");
  }
  if (flags.Bool("follow") && flags.Bool("abort")) {
    return Fail(kExitBadArguments, "--follow and --abort exclude each other");
  }
  if (flags.Duration("max-pause").count() <= 0 ||
      flags.Duration("max-pause") > std::chrono::hours(1)) {
    return Fail(kExitBadArguments, "--max-pause must be above 0 and at most 1h");
  }
  if (flags.String("dest-cert").empty() != flags.String("dest-key").empty()) {
    return Fail(kExitBadArguments, "--dest-cert and --dest-key must be given together");
  }
  Session session;
  MS_RETURN_IF_FAILED(session.Open(in));
  client::Options from = session.options();
  client::Options to = session.options();
  from.endpoints = flags.Strings("from");
  to.endpoints = flags.Strings("to");
  // Do not diagnose connection failures to the new cluster. The diagnosis (diagnosis.h) sends
  // ordinary etcd requests, which the new cluster's --listen-migration-urls do not serve.
  to.on_no_response = nullptr;
  // Remove the client's limit on the request size. The new cluster enforces its own limit.
  to.send_bytes_max = INT32_MAX;
  for (const auto& [name, file] :
       {std::pair("dest-cert", &to.tls.cert_file), std::pair("dest-key", &to.tls.key_file),
        std::pair("dest-cacert", &to.tls.ca_file)}) {
    if (!flags.String(name).empty()) {
      *file = flags.String(name);
      to.tls.enabled = true;
    }
  }
  return LiveMigration(flags, std::move(from), std::move(to), {.each = *session.Timed().timeout})
      .Run();
}

}  // namespace

Command LiveMigrateCommand() {
  using enum FlagType;
  return {
      .name = "migrate",
      .arguments = "--from <endpoints> --to <endpoints>",
      .summary = "Migrates a running cluster into a new Mainstay cluster",
      .description =
          "Copies a running etcd or Mainstay cluster (the source) into a new Mainstay\n"
          "cluster, including its history, leases, users and roles. The command follows the\n"
          "source's changes and compares the hashes of both clusters. It then performs the\n"
          "handover: it blocks writes to the source, copies the last changes, and opens the\n"
          "new cluster to clients.\n\n"
          "The new members must run with --listen-migration-urls. The global TLS and\n"
          "authentication flags apply to both clusters. If the command is interrupted, run\n"
          "it again with the same flags.",
      .group = "Cluster maintenance commands",
      .flags =
          {{"from", 0, kStrings, "",
            "comma-separated client URLs of the source's members (required)"},
           {"to", 0, kStrings, "",
            "comma-separated --listen-migration-urls of the new members (required)"},
           {"follow", 0, kBool, "false",
            "copy the source and keep following its changes, but never hand over"},
           {"stop-source", 0, kString, "",
            "shell command that stops the source; it runs just before the new cluster opens, and "
            "may take up to a minute"},
           {"source-is-gone", 0, kBool, "false",
            "finish an interrupted handover without verifying the copy if the source does not "
            "respond"},
           {"abort", 0, kBool, "false",
            "cancel an unfinished handover, so that the source accepts writes again"},
           {"max-pause", 0, kDuration, "750ms",
            "time limit for copying the last changes while writes are blocked; if it is exceeded, "
            "the source is reopened and the handover is retried, up to three attempts in all"},
           {"retries", 0, kUint, "20",
            "number of retries without progress after which the command fails"},
           {"spool-dir", 0, kString, "/var/tmp",
            "directory with free space for one snapshot of the source"},
           {"dest-cert", 0, kString, "",
            "file with the client certificate for the new cluster (default: --cert)"},
           {"dest-key", 0, kString, "", "file with the private key for --dest-cert"},
           {"dest-cacert", 0, kString, "",
            "file with the CA certificates that verify the new cluster (default: --cacert)"}},
      .run = RunLiveMigrate};
}

}  // namespace mainstay::cli
