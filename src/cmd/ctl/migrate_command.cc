// migrate moves a running cluster into a new Mainstay cluster (docs/migration.md).
//
// The two never take writes at the same time, because of this order:
//   1. Session n raises an alarm at the source, whose member id is the new cluster's tag and n.
//   2. Under that alarm it copies the rest and seals the copy. Only a sealed copy can be opened.
//   3. The alarm of session n is taken back only if n has certainly not sealed, or after a later
//      session has begun. The new cluster then refuses every step of n.
//
// Until the users are copied, any client that can connect may send steps to the new cluster. So a
// run trusts only what it wrote under its own session key, and verifies or replaces all else.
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
#include "base/common/sha256.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/migrate_copy.h"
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
         Message(status).ends_with("too many requests");
}

Status WithContext(std::string_view context, const Status& status) {
  return {status.code(), fmt::format("{}: {}", context, Message(status))};
}

// While it exists, Ctrl-C or a lost terminal does not end the process and leave the source closed.
class IgnoredSignals {
 public:
  IgnoredSignals() {
    for (auto& [number, before] : handlers_) {
      before = std::signal(number, [](int) {});  // A child would inherit SIG_IGN.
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

// ResourceExhausted if it took too long; what it has begun elsewhere may then still happen.
Status RunStopCommand(std::string command) {
  std::string shell = "/bin/sh";
  std::string flag = "-c";
  char* const argv[] = {shell.data(), flag.data(), command.data(), nullptr};
  pid_t child = 0;
  // In a group of its own, Ctrl-C does not reach it, and the timeout reaches all its parts.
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
      return ResourceExhausted("--stop-source did not end within a minute");
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  if (ended < 0) {
    return ErrnoStatus("--stop-source", errno);
  }
  return how == 0 ? absl::OkStatus() : FailedPrecondition("--stop-source has failed");
}

class LiveMigration {
 public:
  LiveMigration(const FlagSet& flags, client::Options from, client::Options to, CallBudget budget)
      : flags_(flags), from_(std::move(from)), to_(std::move(to)), budget_(budget) {}

  int Run() {
    Status status = Attempt();
    while (IsWorthRetrying(status) && failures_++ < flags_.Uint("retries")) {
      if (!may_be_closed_) {
        ignored_.reset();
      }
      display_.PrintLine(fmt::format("trying again: {}", Message(status)));
      std::this_thread::sleep_for(kMigrateRetryPause);
      // The member that was in use may be the one that has failed.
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
                                  "to finish the hand-over, or with --abort to take it back."
                                : ""));
  }

 private:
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
          "the source has no alarm of this migration, and the new cluster serves no client");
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

  // ---- connections

  // When it returns, that member has applied all steps so far.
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
      return WithContext("--to " + endpoint, found.status());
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

  // Takes the first member that answers.
  Status ConnectSource() {
    for (size_t tried = 1;; ++tried) {
      const client::Options one = WithFirstEndpoint(from_);
      StatusOr<MigrationSource> source = MigrationSource::Connect(one, budget_);
      if (source.ok()) {
        source_ = *std::move(source);
        return absl::OkStatus();
      }
      if (!IsWorthRetrying(source.status()) || tried == from_.endpoints.size()) {
        return WithContext("--from " + one.endpoints.front(), source.status());
      }
      std::rotate(from_.endpoints.begin(), from_.endpoints.begin() + 1, from_.endpoints.end());
    }
  }

  // ---- sessions and alarms

  Status Step(StepRequest::Action action, StepRequest step = {}) {
    step.set_action(action);
    step.set_session(state_.session());
    step.set_session_key(session_key_);
    // While the source is closed, a member that hangs is soon given up for the next.
    const bool urgent = action == StepRequest::SEAL || action == StepRequest::OPEN;
    const client::CallOptions call =
        urgent ? client::CallOptions{flags_.Duration("max-pause")} : budget_.Next();
    MS_ASSIGN_OR_RETURN(state_, target_->Step(step, call));
    return absl::OkStatus();
  }

  bool HasOwnKey(const migrationpb::State& state) const {
    return state.session_key_hash() == Hex(Sha256Of(session_key_));
  }

  // An older member ignores session keys, and would apply the steps of other clients.
  Status CheckKnowsSessionKey(const std::string& endpoint, const migrationpb::State& state) const {
    if (state.session() != own_session_ || HasOwnKey(state)) {
      return absl::OkStatus();  // If another command has taken over, the next step shows that.
    }
    return FailedPrecondition(endpoint +
                              " runs an older version of Mainstay than this command; upgrade all "
                              "members of the new cluster");
  }

  bool IsOwnAlarm(const pb::AlarmMember& alarm) const {
    return alarm.alarm() == pb::CORRUPT && alarm.memberid() >> kSessionBits == state_.tag();
  }

  Status BeginSession(StepRequest::Action action) {
    StepRequest step;
    step.set_source_cluster_id(source_->cluster_id());
    own_session_ = state_.session() + 1;
    const std::pair before(state_.session(), state_.phase());
    if (const Status begun = Step(action, step); !begun.ok()) {
      // A step of an interrupted attempt may have arrived after the state was read.
      const bool overtaken = absl::IsFailedPrecondition(begun) && Step(StepRequest::GET).ok() &&
                             std::pair(state_.session(), state_.phase()) != before;
      return overtaken ? absl::AbortedError(begun.message()) : begun;
    }
    MS_ASSIGN_OR_RETURN(const std::vector<pb::AlarmMember> alarms, source_->Alarms());
    for (const pb::AlarmMember& alarm : alarms) {
      if (IsOwnAlarm(alarm) && alarm.memberid() < AlarmIdOf(state_)) {
        may_be_closed_ = true;
        MS_RETURN_IF_ERROR(source_->Disarm(alarm.memberid()));
        display_.PrintLine("took back the alarm of an unfinished hand-over");
      }
    }
    may_be_closed_ = source_stopped_ = false;
    closed_at_.reset();
    ignored_.reset();
    return absl::OkStatus();
  }

  // Another CORRUPT alarm may be that of a migration to a third cluster. In etcd 3.4 and 3.5, the
  // end of a NOSPACE alarm also ends the effect of ours.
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

  // ---- hashes

  // Returns the source's hash, once the copy has its revision and its compaction.
  StatusOr<pb::HashKVResponse> HashSource(ClusterCopy& copy) {
    MS_ASSIGN_OR_RETURN(pb::HashKVResponse hash,
                        source_->client().HashKv(0, budget_.Next(source_->hash_time())));
    if (hash.hash_revision() == 0) {  // before etcd 3.6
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

  // Returns the revision. While no key is alive, etcd's hash depends on how far its compaction has
  // come, so a difference counts only if it lasts.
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

  // ---- following and the hand-over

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

  // Does the work of the pause while the source is open, until that is quick.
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
        "the copy does not come close enough for a hand-over within --max-pause");
  }

  Status CloseAndCopyRest(ClusterCopy& copy, bool with_hash) {
    MS_RETURN_IF_ERROR(source_->Close(AlarmIdOf(state_)));
    MS_RETURN_IF_ERROR(CheckNoOtherAlarm());
    MS_RETURN_IF_ERROR(copy.SyncAll());
    if (!with_hash) {
      return absl::OkStatus();
    }
    MS_ASSIGN_OR_RETURN(const pb::HashKVResponse expected, HashSource(copy));
    const Status compared = CompareMember(*target_, to_.endpoints.front(), expected);
    // The next attempt looks into a difference while the source is open.
    return absl::IsDataLoss(compared) ? absl::AbortedError(compared.message()) : compared;
  }

  // If this fails, the next session does it, or the last error says that the source may be closed.
  void DisarmUnsealed() {
    const auto disarm = [this] { return source_->Disarm(AlarmIdOf(state_)).ok(); };
    may_be_closed_ = !disarm() && !(ConnectSource().ok() && disarm());
  }

  Status HandOver(ClusterCopy& copy, bool with_hash) {
    if (pauses_ == kPausesMax) {
      return FailedPrecondition(
          "three hand-overs were taken back; try it with less load, or a longer --max-pause");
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
      return WithContext("the hand-over failed", copied);
    }
    StepRequest seal;
    seal.set_revision(copy.state().revision());
    const Status sealed = Step(StepRequest::SEAL, seal);
    if (absl::IsFailedPrecondition(sealed)) {  // It was refused, so it can never take effect.
      DisarmUnsealed();
    }
    MS_RETURN_IF_ERROR(sealed);
    MS_RETURN_IF_ERROR(StopSourceAndOpen());
    if (copy.leases_unchecked() > 0) {
      display_.PrintLine(
          fmt::format("the pause was too short to look at {} leases without keys again; one that "
                      "was just granted again under its id keeps its earlier TTL",
                      copy.leases_unchecked()));
    }
    return absl::OkStatus();
  }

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
        return back.ok()
                   ? stopped
                   : FailedPrecondition(fmt::format("{}; {}", Message(stopped), Message(back)));
      }
      source_stopped_ = true;
    }
    MS_RETURN_IF_ERROR(Step(StepRequest::OPEN));
    return ReportDone();
  }

  StatusOr<bool> SourceIsStillClosed() {
    MS_ASSIGN_OR_RETURN(const std::vector<pb::AlarmMember> alarms, source_->Alarms());
    MS_ASSIGN_OR_RETURN(const int64_t head, source_->Head());
    return head == state_.revision() && alarms.size() == 1 &&
           alarms[0].memberid() == AlarmIdOf(state_);
  }

  // Compares the sealed copy with the closed source: keys, history, users, roles and leases.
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

  Status ResumeSealed() {
    if (source_stopped_) {
      return StopSourceAndOpen();
    }
    const Status reached = ConnectSource();
    if (IsWorthRetrying(reached)) {
      return flags_.Bool("source-is-gone")
                 ? StopSourceAndOpen()
                 : FailedPrecondition(
                       "the copy is sealed, but the source does not answer; if it is stopped for "
                       "good and its alarm was never disarmed, add --source-is-gone");
    }
    MS_RETURN_IF_ERROR(reached);
    MS_ASSIGN_OR_RETURN(const bool closed, SourceIsStillClosed());
    MS_ASSIGN_OR_RETURN(const bool same_users,
                        source_->HasAuthState(state_.auth_revision(), state_.auth_enabled()));
    MS_ASSIGN_OR_RETURN(const bool equal,
                        closed&& same_users ? SealedCopyEqualsSource() : StatusOr<bool>(false));
    // The comparison may take minutes, in which somebody may have disarmed the alarm.
    MS_ASSIGN_OR_RETURN(const bool still_closed, SourceIsStillClosed());
    if (equal && still_closed) {
      return StopSourceAndOpen();
    }
    MS_RETURN_IF_ERROR(BeginSession(StepRequest::UNSEAL));
    return absl::AbortedError("the sealed copy differs from the source");
  }

  // The new cluster may be left from a rehearsal, so its word alone does not count.
  Status ResumeDone() {
    may_be_closed_ = false;
    if (flags_.Bool("abort") || flags_.Bool("follow")) {
      return FailedPrecondition(
          "the hand-over is done, and the source is out of date; docs/migration.md has the way "
          "back");
    }
    if (source_stopped_) {
      return ReportDone();
    }
    const Status reached = ConnectSource();
    if (IsWorthRetrying(reached)) {
      display_.PrintLine(
          fmt::format("cluster {:x} was handed over at revision {} before; --from does not answer, "
                      "and was not checked",
                      state_.source_cluster_id(), state_.revision()));
      return absl::OkStatus();
    }
    MS_RETURN_IF_ERROR(reached);
    MS_ASSIGN_OR_RETURN(const bool closed, SourceIsStillClosed());
    if (!closed) {
      return FailedPrecondition(
          "the new cluster serves since an earlier hand-over, but this source is not closed by it; "
          "stop one of them");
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
          "stop the old cluster now: until then its clients get old data and failed writes. Never "
          "disarm its alarm");
    }
    return absl::OkStatus();
  }

  const FlagSet& flags_;
  client::Options from_, to_;  // The first endpoint of each is in use.
  CallBudget budget_;
  MigrationDisplay display_;
  std::optional<MigrationSource> source_;
  std::optional<client::MigrationClient> target_;
  migrationpb::State state_;  // without the steps of a ClusterCopy
  uint32_t own_session_ = 0;  // the last one that this run has asked for
  const std::string session_key_ = NewSessionKey();
  // This run has written or verified all that the new cluster holds.
  bool copy_is_trusted_ = false;
  uint64_t failures_ = 0;
  int pauses_ = 0;
  std::optional<MonoTime> closed_at_;
  std::optional<IgnoredSignals> ignored_;
  bool may_be_closed_ = false;
  bool source_stopped_ = false;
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
  to.on_no_response = nullptr;    // The diagnosis needs calls that a migration URL does not serve.
  to.send_bytes_max = INT32_MAX;  // The member has the limit.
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
      .summary = "Moves a running cluster into a new Mainstay cluster",
      .description =
          "Copies a running etcd or Mainstay cluster with every revision, its leases and its "
          "users, follows it, compares hashes and hands over. "
          "The new cluster must run with --listen-migration-urls. After an interruption, run the "
          "same command again. "
          "The global flags for TLS and login count for both clusters.",
      .group = "Cluster maintenance commands",
      .flags =
          {{"from", 0, kStrings, "", "client URLs of the old cluster's members"},
           {"to", 0, kStrings, "", "migration URLs of the new cluster's members"},
           {"follow", 0, kBool, "false", "copy, compare and keep following, without a hand-over"},
           {"stop-source", 0, kString, "",
            "shell command that stops the old cluster, run just before the new one opens"},
           {"source-is-gone", 0, kBool, "false",
            "finish an interrupted hand-over although the source does not answer"},
           {"abort", 0, kBool, "false", "take back an unfinished hand-over"},
           {"max-pause", 0, kDuration, "750ms",
            "open the source again if copying the rest takes longer"},
           {"retries", 0, kUint, "20", "failures without progress after which to give up"},
           {"spool-dir", 0, kString, "/var/tmp", "folder with room for a snapshot of the source"},
           {"dest-cert", 0, kString, "", "certificate for the new cluster, instead of --cert"},
           {"dest-key", 0, kString, "", "key file of that certificate"},
           {"dest-cacert", 0, kString, "", "CA bundle for the new cluster, instead of --cacert"}},
      .run = RunLiveMigrate};
}

}  // namespace mainstay::cli
