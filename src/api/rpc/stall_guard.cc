#include "api/rpc/stall_guard.h"

#include <algorithm>
#include <optional>
#include <tuple>
#include <utility>

#include "absl/hash/hash.h"

#include "api/rpc/handler_util.h"
#include "member/context/context.h"

namespace mainstay::api {
namespace {

using member::Condition;
using member::Stage;

// A client insists after this many refusals of one request, which take it 0.2 s. A client with three
// endpoints picks the same one so often for fewer than one request in 6,000.
constexpr int kRefusalsMax = 8;
// A suspect member stops refusing a connection on which the client has insisted this often.
constexpr int kInsistencesMax = 3;
constexpr size_t kRefusedRequestsMax = 1 << 16;
// The Go client gives up after this many attempts.
constexpr int kClientAttempts = 100;
// A stream that requires a leader ends after this many election timeouts without one, as in etcd.
constexpr int kLeaderlessTimeouts = 3;

bool HasOtherVoters(const Call& call) {
  return ServerOf(call).Members()->Voters().size() > 1;
}

}  // namespace

bool RequiresLeader(const Call& call) {
  return call.Metadata("hasleader") == std::string_view("true");
}

bool RetriesRefusals(const Call& call) {
  return call.Metadata("client-api-version").has_value();
}

StallGuard::StallGuard(Loop& loop)
    : loop_(loop),
      health_(loop.services().server().context().shared.health),
      sent_away_(loop.services().metric_registry().AddCounter(
          "mainstay_calls_sent_away_total",
          "Calls that this member asked the client to repeat elsewhere because of a stall.")) {}

StallGuard::~StallGuard() {
  while (!calls_.empty()) {
    Forget(*calls_.back());
  }
}

void StallGuard::Track(Call& call, Awaits what) {
  call.wait_.what = what;
  call.wait_.since = loop_.host().woke_at();
  if (!call.wait_.position && !call.ended()) {
    call.wait_.position = calls_.size();
    calls_.push_back(&call);
    ScheduleSweep();
  }
}

void StallGuard::Forget(Call& call) {
  if (const std::optional<size_t> position = call.wait_.position) {
    calls_[*position] = calls_.back();
    calls_[*position]->wait_.position = position;
    calls_.pop_back();
    call.wait_.position.reset();
  }
}

bool StallGuard::Movable(const Call& call) const {
  // The Go client does not repeat a server-streaming call.
  return call.method().movable && call.method().type != MethodType::kServerStream &&
         !call.applied_ && RetriesRefusals(call) && HasOtherVoters(call);
}

bool StallGuard::Insists(Call& call, bool admits) {
  if (call.wait_.insisted) {
    return true;
  }
  const auto known = insistences_.find(call.client().id());
  if (known != insistences_.end() && known->second.count >= kInsistencesMax &&
      health_.condition() == Condition::kSuspect) {
    known->second.last = loop_.host().woke_at();
    return true;
  }
  const std::tuple identity(call.client().id(), &call.method(), call.trace().request.view());
  const size_t key = absl::HashOf(identity);
  Refusals& refusals = refusals_[key];
  refusals.last = loop_.host().woke_at();
  call.wait_.insisted = ++refusals.count > kRefusalsMax || refusals_.size() > kRefusedRequestsMax;
  if (call.wait_.insisted && call.method().type == MethodType::kUnary &&
      insistences_.size() < kRefusedRequestsMax) {
    Refusals& total = insistences_[call.client().id()];
    total = {std::min(total.count + 1, kInsistencesMax), refusals.last};
  }
  // Equal requests share the count, so each of them has to earn its admission.
  if ((call.wait_.insisted && admits) || refusals_.size() > kRefusedRequestsMax) {
    refusals_.erase(key);
  }
  ScheduleSweep();
  return call.wait_.insisted;
}

bool StallGuard::Admit(Call& call, Awaits what) {
  const Condition condition = health_.condition();
  if (condition != Condition::kHealthy && what != Awaits::kNothing && Movable(call)) {
    const bool futile =
        condition == Condition::kBlocked &&
        (what == Awaits::kWrite || (what == Awaits::kKeepAlives && !ServerOf(call).has_leader()));
    // A client reopens a keep-alive stream only twice a second, so it has no time to insist.
    const bool doubtful =
        what == Awaits::kDisk ? health_.Stalled(Stage::kWatches) : what != Awaits::kKeepAlives;
    const bool insists = doubtful && Insists(call, /*admits=*/!futile);
    if (futile || (doubtful && !insists)) {
      // Go's KeepAliveOnce() retries without a pause of its own.
      SendAway(call, /*after_pause=*/insists || what == Awaits::kKeepAlives);
      return false;
    }
  }
  Track(call, what);
  return true;
}

void StallGuard::SendAway(Call& call, bool after_pause) {
  Forget(call);
  sent_away_.Add();
  const member::Server& server = ServerOf(call);
  GrpcStatus status = ToStatus(LacksLeader(call) ? Error::kNoLeader : Error::kNoConnection);
  if (const member::HealthInfo health = server.GetHealth(); !health.stall.empty()) {
    status.detail = health.StallError();
  }
  if (!after_pause) {
    return call.Finish(std::move(status));
  }
  // The pause makes the client's attempts last as long as etcd would let the write wait.
  call.After(server.options().request_timeout() / kClientAttempts,
             [self = call.shared_from_this(), status] { self->Finish(status); });
}

bool StallGuard::SendsAwayAfter(Call& call, Error error) {
  // Retries would make an overload worse.
  const Condition least =
      error == Error::kTooManyRequests ? Condition::kBlocked : Condition::kSuspect;
  // A write that fails with one of these errors is never applied.
  const bool sends = (error == Error::kNoLeader || error == Error::kTooManyRequests) &&
                     (call.wait_.what == Awaits::kWrite || call.wait_.what == Awaits::kBarrier) &&
                     health_.condition() >= least && Movable(call);
  if (sends) {
    SendAway(call, /*after_pause=*/true);
  }
  return sends;
}

bool StallGuard::WaitsForLeader(const Call& call) const {
  return call.method().movable && !call.ended() && !RequiresLeader(call) &&
         loop_.host().woke_at() - call.started() < ServerOf(call).options().request_timeout();
}

bool StallGuard::StalledFor(std::chrono::nanoseconds span) const {
  const MonoTime limit = loop_.host().woke_at() - span;
  return health_.condition() == Condition::kBlocked &&
         std::ranges::any_of(member::kStages,
                             [&](Stage stage) { return health_.StalledSince(stage) <= limit; });
}

bool StallGuard::LacksLeader(const Call& call) const {
  // Whoever requires a leader for a watch wants to learn when no events can arrive.
  return (!ServerOf(call).has_leader() ||
          (call.method().stream_awaits == Awaits::kEvents &&
           StalledFor(ServerOf(call).options().request_timeout()) && HasOtherVoters(call))) &&
         RequiresLeader(call);
}

void StallGuard::ScheduleSweep() {
  if (!std::exchange(sweep_scheduled_, true)) {
    const member::Options& options = loop_.services().server().options();
    loop_.host().After(
        health_.condition() == Condition::kHealthy ? options.election_timeout : options.heartbeat,
        [this] { Sweep(); });
  }
}

void StallGuard::Sweep() {
  sweep_scheduled_ = false;
  const MonoTime now = loop_.host().woke_at();
  const MonoTime stale = now - loop_.services().server().options().lasting_stall();
  const auto is_stale = [stale](const auto& entry) { return entry.second.last < stale; };
  absl::erase_if(refusals_, is_stale);
  absl::erase_if(insistences_, is_stale);
  if (health_.condition() != Condition::kHealthy) {
    // Ending one call can end or begin others.
    std::vector<CallPtr> calls;
    calls.reserve(calls_.size());
    for (Call* const call : calls_) {
      calls.push_back(call->shared_from_this());
    }
    for (const CallPtr& call : calls) {
      if (call->wait_.position) {
        EndIfStuck(*call, now);
      }
    }
  }
  if (!calls_.empty() || !refusals_.empty() || !insistences_.empty()) {
    ScheduleSweep();
  }
}

void StallGuard::EndIfStuck(Call& call, MonoTime now) {
  const member::Context& member = ServerOf(call).context();
  const member::Options& options = member.options;
  const bool lasting = health_.condition() >= Condition::kDegraded;
  const bool blocked = health_.condition() == Condition::kBlocked;
  const bool unary = call.method().type == MethodType::kUnary;
  const std::chrono::nanoseconds waited = now - call.wait_.since;
  const bool had_its_chance = !call.wait_.insisted || waited >= options.lasting_stall();
  // The member's own timeout comes first, because its error is more precise.
  const bool overdue = waited >= options.request_timeout() + options.election_timeout / 2;
  const bool fresh = now - call.started() < options.lasting_stall();
  bool leaves = false, expires = false;
  switch (call.wait_.what) {
    case Awaits::kNothing:
      break;
    case Awaits::kWrite:
      expires = blocked && overdue && !call.method().waits_for_others;
      break;
    case Awaits::kBarrier:
      leaves = blocked ? had_its_chance : lasting && !call.wait_.insisted;
      expires = lasting && overdue;
      break;
    case Awaits::kDisk:
      leaves = lasting && health_.Stalled(Stage::kWatches) && !call.wait_.insisted;
      expires = lasting && health_.Stalled(Stage::kWatches) && overdue;
      break;
    case Awaits::kEvents:
      leaves = lasting && had_its_chance;
      break;
    case Awaits::kKeepAlives:
      // Renewals need no local disk, but the login that precedes a new stream does.
      leaves = lasting && !fresh && !call.Metadata("token");
      break;
    case Awaits::kRenewal:
      // A client that has come back may have no better endpoint, so a slow renewal gets more time.
      leaves = lasting && waited >= options.election_timeout * (fresh && !blocked ? 3 : 1) / 2;
      break;
  }
  if (!unary && LacksLeader(call)) {
    // The client does not resume the stream after this error, so it comes no sooner than in etcd.
    const std::chrono::nanoseconds patience = kLeaderlessTimeouts * options.election_timeout;
    if (StalledFor(patience) || member.shared.leadership.LeaderlessFor(now) >= patience) {
      call.Finish(ToStatus(Error::kNoLeader));
    }
  } else if (leaves && Movable(call)) {
    SendAway(call, /*after_pause=*/false);
  } else if (expires) {
    call.Finish(ToStatus(Error::kTimeout));
  }
}

}  // namespace mainstay::api
