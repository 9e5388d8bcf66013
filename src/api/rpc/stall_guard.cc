#include "api/rpc/stall_guard.h"

#include <algorithm>
#include <optional>
#include <tuple>
#include <utility>

#include "absl/hash/hash.h"

#include "api/rpc/handler_util.h"
#include "member/context/context.h"

namespace mainstay::rpc {
namespace {

using server::Condition;
using server::Stage;

// A client insists after this many refusals of one request, which take it 0.2 s. A client with three
// endpoints picks the same one so often for fewer than one request in 6,000.
constexpr int kRefusalsMax = 8;
constexpr size_t kRefusedRequestsMax = 1 << 16;
// The Go client gives up after this many attempts.
constexpr int kClientAttempts = 100;
// A stream that requires a leader ends after this many election timeouts without one, as in etcd.
constexpr int kLeaderlessTimeouts = 3;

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
         !call.applied_ && RetriesRefusals(call) && ServerOf(call).Members()->members.size() > 1;
}

bool StallGuard::Insists(Call& call, bool admits) {
  if (call.wait_.insisted) {
    return true;
  }
  const std::tuple identity(call.client().id(), &call.method(), call.trace().request.view());
  const size_t key = absl::HashOf(identity);
  Refusals& refusals = refusals_[key];
  refusals.last = loop_.host().woke_at();
  call.wait_.insisted = ++refusals.count > kRefusalsMax || refusals_.size() > kRefusedRequestsMax;
  // Equal requests share the count, so each of them has to earn its admission.
  if ((call.wait_.insisted && admits) || refusals_.size() > kRefusedRequestsMax) {
    refusals_.erase(key);
  }
  ScheduleSweep();
  return call.wait_.insisted;
}

bool StallGuard::Admit(Call& call, Awaits what) {
  const Condition condition = health_.condition();
  if (condition != Condition::kSound && what != Awaits::kNothing && Movable(call)) {
    const bool futile =
        condition == Condition::kBlocked &&
        (what == Awaits::kWrite || (what == Awaits::kKeepAlives && !ServerOf(call).has_leader()));
    // A client reopens a keep-alive stream only twice a second, so it has no time to insist.
    const bool doubtful =
        what == Awaits::kDisk ? health_.Stalled(Stage::kWatches) : what != Awaits::kKeepAlives;
    const bool insists = doubtful && Insists(call, /*admits=*/!futile);
    if (futile || (doubtful && !insists)) {
      SendAway(call, /*after_pause=*/insists);
      return false;
    }
  }
  Track(call, what);
  return true;
}

void StallGuard::SendAway(Call& call, bool after_pause) {
  Forget(call);
  sent_away_.Add();
  const server::Server& server = ServerOf(call);
  GrpcStatus status = ToStatus(LacksLeader(call) ? Error::kNoLeader : Error::kNoConnection);
  if (const server::HealthInfo health = server.GetHealth(); !health.stall.empty()) {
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
  // A write that fails with one of these errors is never applied.
  const bool sends = (error == Error::kNoLeader || error == Error::kTooManyRequests) &&
                     (call.wait_.what == Awaits::kWrite || call.wait_.what == Awaits::kBarrier) &&
                     health_.condition() != Condition::kSound && Movable(call);
  if (sends) {
    SendAway(call, /*after_pause=*/true);
  }
  return sends;
}

bool StallGuard::WaitsForLeader(const Call& call) const {
  return call.method().movable && !call.ended() && !RequiresLeader(call) &&
         loop_.host().woke_at() - call.started() < ServerOf(call).options().request_timeout();
}

bool StallGuard::StalledForLong() const {
  const MonoTime limit =
      loop_.host().woke_at() - loop_.services().server().options().request_timeout();
  return health_.condition() == Condition::kBlocked &&
         std::ranges::any_of(server::kStages,
                             [&](Stage stage) { return health_.StalledSince(stage) <= limit; });
}

bool StallGuard::LacksLeader(const Call& call) const {
  // Whoever requires a leader for a watch wants to learn when no events can arrive.
  return (!ServerOf(call).has_leader() ||
          (call.method().stream_awaits == Awaits::kEvents && StalledForLong())) &&
         RequiresLeader(call);
}

void StallGuard::ScheduleSweep() {
  if (!std::exchange(sweep_scheduled_, true)) {
    const server::Options& options = loop_.services().server().options();
    loop_.host().After(
        health_.condition() == Condition::kSound ? options.election_timeout : options.heartbeat,
        [this] { Sweep(); });
  }
}

void StallGuard::Sweep() {
  sweep_scheduled_ = false;
  const MonoTime now = loop_.host().woke_at();
  const MonoTime stale = now - loop_.services().server().options().lasting_stall();
  absl::erase_if(refusals_, [stale](const auto& entry) { return entry.second.last < stale; });
  if (health_.condition() != Condition::kSound) {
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
  if (!calls_.empty() || !refusals_.empty()) {
    ScheduleSweep();
  }
}

void StallGuard::EndIfStuck(Call& call, MonoTime now) {
  const server::Context& member = ServerOf(call).context();
  const server::Options& options = member.options;
  const bool lasting = health_.condition() >= Condition::kImpaired;
  const bool blocked = health_.condition() == Condition::kBlocked;
  const bool unary = call.method().type == MethodType::kUnary;
  const std::chrono::nanoseconds waited = now - call.wait_.since;
  const bool had_its_chance = !call.wait_.insisted || waited >= options.lasting_stall();
  // The member's own timeout comes first, because its error is more precise.
  const bool overdue = waited >= options.request_timeout() + options.election_timeout / 2;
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
      leaves = lasting && now - call.started() >= options.lasting_stall();
      break;
    case Awaits::kRenewal:
      leaves = lasting && waited >= options.election_timeout / 2;
      break;
  }
  if (leaves && Movable(call)) {
    SendAway(call, /*after_pause=*/false);
  } else if (expires) {
    call.Finish(ToStatus(Error::kTimeout));
  } else if (!unary && LacksLeader(call) &&
             (StalledForLong() || member.shared.leadership.LeaderlessFor(now) >=
                                      kLeaderlessTimeouts * options.election_timeout)) {
    call.Finish(ToStatus(Error::kNoLeader));
  }
}

}  // namespace mainstay::rpc
