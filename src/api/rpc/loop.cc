#include "api/rpc/loop.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "api/rpc/services.h"
#include "base/common/status.h"
#include "member/context/context.h"
#include "member/request/alarms.h"
#include "member/request/entry_codec.h"
#include "member/request/quota.h"

namespace mainstay::api {
namespace {

// Limits on the number and length of the client API versions that become metric labels. A version
// beyond these limits is counted as "other", so that a client cannot create an unlimited number of
// time series.
constexpr size_t kClientVersionsMax = 64;
constexpr size_t kClientVersionBytesMax = 128;
// If another thread delivers at most this many replies, that thread may run the reply callbacks
// itself instead of waking the event loop (see LoopHost::PostShort()). A larger batch of replies
// always runs on the event loop's own thread.
constexpr size_t kInlineRepliesMax = 8;
// The same holds for watch responses, which must also have at most this many bytes in total.
constexpr size_t kInlineBytesMax = 128 << 10;
constexpr int kReplyRoundsMax = 64;
// One connection runs at most this many reply callbacks in one iteration of the event loop. Its other
// replies wait, so that thousands of them do not delay the other connections.
constexpr size_t kRepliesPerTurn = 64;

template <class Request>
void DecodeOperations(std::string_view encoded,
                      bool (*decode)(std::string_view, Request*),
                      std::vector<member::Operation>* out) {
  if (Request request; decode(encoded, &request)) {
    member::Flatten(request, out);
  }
}

// Returns the permission error with which applying `proposal` would fail now, or kOk. The caller can
// thus reject the write before it meets the space rules or enters the Raft log.
Error PermissionErrorOf(const member::Server& server, const member::Proposal& proposal) {
  using enum member::RequestKind;
  if (!server.authorizer().enabled()) {
    return Error::kOk;
  }
  const member::RequestKind kind = proposal.kind;
  std::vector<member::Operation> operations;
  if (kind == kPut) {
    DecodeOperations(proposal.request.view(), mvcc::DecodePut, &operations);
  } else if (kind == kDeleteRange) {
    DecodeOperations(proposal.request.view(), mvcc::DecodeDeleteRange, &operations);
  } else if (kind == kTxn) {
    DecodeOperations(proposal.request.view(), mvcc::DecodeTxn, &operations);
  } else if (kind != kAuthenticate && member::FindRequestKind(static_cast<uint32_t>(kind))->scope ==
                                          member::RequestScope::kAuth) {
    operations.push_back({.access = member::Access::kAdmin});
  }
  // The handlers of all other requests check the permission themselves.
  return operations.empty() ? Error::kOk : server.Authorize(proposal.info, operations);
}

// Returns the error for a write that has failed the permission check. Normally the result is
// `refusal`, the permission error. But an oversized request or a stored alarm takes precedence,
// because etcd checks those first.
Error FirstErrorOf(const member::Server& server, const member::Proposal& proposal, Error refusal) {
  const auto kind = static_cast<uint32_t>(proposal.kind);
  const std::string_view request = proposal.request.view();
  if (member::EncodedEntrySize({}, kind, request) > server.options().max_request_bytes) {
    return Error::kRequestTooLarge;
  }
  if (member::FindRequestKind(kind)->scope != member::RequestScope::kKeys) {
    return refusal;
  }
  const member::Alarms& alarms = server.stored_alarms();
  if (alarms.corrupt()) {
    return Error::kCorrupt;
  }
  return alarms.no_space() && member::RequestCost(kind, request) > 0 ? Error::kNoSpace : refusal;
}

}  // namespace

Loop::Loop(Services& services, LoopHost& host)
    : services_(services),
      host_(host),
      totals_(services.clients().NewLoopTotals()),
      traffic_(services.clients().NewLoopTraffic(services.server().options().key_schema)),
      alive_(std::make_shared<bool>(true)) {}

Loop::~Loop() {
  *alive_ = false;
  // Reply with kStopped to the proposals that were never submitted, because destroying a Responder
  // that has not replied is a fatal error. No call is left to receive these replies, so `unsent` is
  // never flushed.
  member::ReplyBatch unsent;
  for (member::Proposal& proposal : proposals_) {
    unsent.Add(proposal.responder, Error::kStopped);
  }
}

member::Responder Loop::Await(ReplyFn then, const Call* call) {
  if (call == nullptr) {
    return {this, replies_.Add({std::move(then)})};
  }
  // All calls of a gRPC connection share one address string, which thus identifies the connection.
  return {this, replies_.Add({std::move(then), call->client_address().data()}), &call->abandoned()};
}

void Loop::Propose(member::Proposal proposal, ReplyFn then, const Call* call) {
  const auto enqueue = [this, call](member::Proposal& admitted, ReplyFn& reply_to) {
    admitted.responder = Await(std::move(reply_to), call);
    proposals_.push_back(std::move(admitted));
  };
  member::Server& server = services_.server();
  if (PermissionErrorOf(server, proposal) == Error::kOk) {
    return enqueue(proposal, then);
  }
  // The client lacks the permission, so reject the write without proposing it. A proposal would fail
  // only after being written to every member's WAL and to the backups. This member's users and roles
  // may be stale, so first catch up with the leader (ReadIndex) and check again.
  server.ReadBarrier(Await([&server, call, enqueue, proposal = std::move(proposal),
                            then = std::move(then)](member::Reply&& barrier) mutable {
    if (call != nullptr && call->ended()) {
      return then(member::Reply{.error = Error::kCanceled});
    }
    const Error refusal =
        barrier.error == Error::kOk ? PermissionErrorOf(server, proposal) : barrier.error;
    if (refusal == Error::kOk) {
      return enqueue(proposal, then);
    }
    then(member::Reply{.error = FirstErrorOf(server, proposal, refusal)});
  }));
}

void Loop::OnBatchEnd() {
  if (!proposals_.empty()) {
    services_.server().Propose(proposals_);
    proposals_.clear();
  }
}

bool Loop::RunInPool(absl::AnyInvocable<void()> work, WorkFn then, CallPtr call) {
  auto observed = [&reads = services_.server().context().shared.health.reads,
                   control = call != nullptr ? call->control() : WorkControl(),
                   read = std::move(work)]() mutable {
    const Activity::Scope working(reads);
    if (control.Check().ok()) {
      read();
    }
  };
  return RunInPool(services_.pool(), std::move(observed), std::move(then), std::move(call));
}

bool Loop::RunInPool(WorkPool& pool, absl::AnyInvocable<void()> work, WorkFn then, CallPtr call) {
  // The pool thread can safely use `trace`, because `works_` keeps the call and its trace alive
  // until the work has finished.
  CallTrace* const trace = call != nullptr ? &call->trace() : nullptr;
  if (trace != nullptr) {
    // Record how long the call has waited so far, for example for a lock. Creating a Call::Work
    // timer does that. Without it, the trace would count the earlier wait as time in the worker
    // pool's queue.
    const Call::Work submitting(*call);
    // Set a fallback for the slow request log. If the call ends while the pool is still busy, the
    // time since now counts as working time. Otherwise ContinueAfterPool() records the exact
    // queuing and working times.
    trace->waits_for = trace->works_on;
  }
  const uint64_t slot = works_.Add({std::move(then), std::move(call)});
  const bool taken = pool.TrySubmit([this, slot, trace, work = std::move(work)]() mutable {
    const MonoTime began = services_.clock().Now();
    work();
    if (trace != nullptr) {
      trace->pool_began.store(began, std::memory_order_relaxed);
      trace->pool_took.store(services_.clock().Now() - began, std::memory_order_relaxed);
    }
    Post([this, slot] { ContinueAfterPool(slot); });
  });
  if (!taken) {
    works_.Take(slot);
  }
  return taken;
}

void Loop::ContinueAfterPool(uint64_t slot) {
  AfterPool next = works_.Take(slot);
  if (next.call == nullptr) {
    return next.then();
  }
  CallTrace& trace = next.call->trace();
  const MonoTime began = trace.pool_began.load(std::memory_order_relaxed);
  const std::chrono::nanoseconds took = trace.pool_took.load(std::memory_order_relaxed);
  trace.Lap(CallPhase::kQueue, began);
  trace.Lap(trace.works_on, began + took);
  trace.uncharged.busy += took;
  trace.waits_for = CallPhase::kQueue;
  const Call::Work work(*next.call);
  next.then();
}

void Loop::Charge(const Call& call) {
  const CallUsage usage = std::exchange(call.trace().uncharged, {});
  call.client().Charge(call.trace().subject.user.view(), usage, host_.woke_at());
  totals_->Add(usage);
  if (services_.options().log.cost_interval.count() == 0) {
    return;
  }
  if (costs_.empty()) {
    host_.After(services_.request_log().UntilIntervalEnds(), [this] { SubmitCosts(); });
  }
  costs_.Charge(call.method().path, call.trace().subject, usage);
}

// Passes this event loop's per-client totals of CPU time and traffic to the RequestLog, which
// merges the totals of all event loops. The event loop that submits first waits briefly for the
// others, and then logs the most expensive clients. Totals that arrive later are logged separately.
void Loop::SubmitCosts() {
  const auto wait = std::min<std::chrono::nanoseconds>(services_.options().log.cost_interval / 4,
                                                       std::chrono::seconds(1));
  if (RequestLog& log = services_.request_log(); log.SubmitCosts(costs_.Drain())) {
    host_.After(wait, [&log] { log.LogCosts(); });
  }
}

void Loop::Post(WorkFn work) {
  PostResponse(std::move(work), kInlineBytesMax + 1);
}

void Loop::PostResponse(WorkFn work, size_t bytes) {
  bool is_short;
  {
    MutexLock lock(mu_);
    const bool was_short = posted_bytes_ <= kInlineBytesMax;
    posted_.push_back(std::move(work));
    posted_bytes_ += std::max(bytes, kInlineBytesMax / kInlineRepliesMax);
    is_short = posted_bytes_ <= kInlineBytesMax;
    // Post again when the work stops being short, which moves it to the event loop's own thread.
    if (posted_.size() > 1 && is_short == was_short) {
      return;
    }
  }
  auto drain = [this, is_short, alive = std::weak_ptr<bool>(alive_)] {
    if (!alive.expired()) {
      DrainWork(is_short);
    }
  };
  is_short ? host_.PostShort(std::move(drain)) : host_.Post(std::move(drain));
}

void Loop::Deliver(uint64_t slot, member::Reply&& reply) {
  MutexLock lock(mu_);
  delivered_.push_back({slot, std::move(reply)});
}

void Loop::Flush() {
  size_t count;
  {
    MutexLock lock(mu_);
    count = delivered_.size();
    if (count == 0 || std::exchange(drain_scheduled_, true)) {
      return;
    }
  }
  auto take = [this, alive = std::weak_ptr<bool>(alive_)] {
    if (!alive.expired()) {
      DrainReplies();
    }
  };
  if (count <= kInlineRepliesMax) {
    host_.PostShort(std::move(take));
  } else {
    host_.Post(std::move(take));
  }
}

// Runs the callbacks of all delivered replies. A callback may cause another reply immediately, for
// example by starting the next queued lease renewal. This function handles such replies too, in
// further rounds, so that all responses go out in one socket write.
void Loop::DrainReplies() {
  std::vector<Delivered> delivered;
  for (int round = 1; round <= kReplyRoundsMax; ++round) {
    {
      MutexLock lock(mu_);
      drain_scheduled_ = false;
      if (delivered_.empty() || (round > 1 && delivered_.size() > kInlineRepliesMax)) {
        // It is safe to leave replies in `delivered_`. Every Deliver() is followed by a Flush(),
        // which schedules another DrainReplies().
        break;
      }
      delivered.swap(delivered_);
    }
    const bool burst = delivered.size() > kRepliesPerTurn || !turns_.empty();
    for (Delivered& d : delivered) {
      if (Awaited awaited = replies_.Take(d.slot); awaited.then) {
        burst ? RunOrDefer(std::move(awaited), std::move(d.reply))
              : awaited.then(std::move(d.reply));
      }
    }
    delivered.clear();
  }
  EndTurns();
}

void Loop::RunOrDefer(Awaited awaited, member::Reply&& reply) {
  Turn& turn = turns_[awaited.connection];
  if (turn.deferred.empty() && turn.replies_run++ < kRepliesPerTurn) {
    awaited.then(std::move(reply));
  } else {
    turn.deferred.push_back({std::move(awaited.then), std::move(reply)});
  }
}

void Loop::RunDeferred() {
  turns_scheduled_ = false;
  for (auto& [connection, turn] : turns_) {
    for (size_t i = 0; i < kRepliesPerTurn && !turn.deferred.empty(); ++i) {
      turn.deferred.front().then(std::move(turn.deferred.front().reply));
      turn.deferred.pop_front();
    }
  }
  EndTurns();
}

// Forgets the connections that have no deferred replies, and schedules the next turn of the others.
void Loop::EndTurns() {
  std::erase_if(turns_, [](const auto& turn) { return turn.second.deferred.empty(); });
  if (!turns_.empty() && !std::exchange(turns_scheduled_, true)) {
    Post([this] { RunDeferred(); });
  }
}

// Runs the posted work. With `only_short`, leaves work that has become too long for an inline run,
// because PostResponse() has then scheduled another call on the event loop's own thread.
void Loop::DrainWork(bool only_short) {
  std::vector<WorkFn> posted;
  {
    MutexLock lock(mu_);
    if (only_short && posted_bytes_ > kInlineBytesMax) {
      return;
    }
    posted.swap(posted_);
    posted_bytes_ = 0;
  }
  for (WorkFn& work : posted) {
    work();
  }
}

Counter& Loop::ClientRequests(std::string_view version, bool stream) {
  auto& known = client_requests_[stream ? 1 : 0];
  auto it = known.find(ToAbsl(version));
  if (it == known.end()) {
    const bool fits = known.size() < kClientVersionsMax && version.size() <= kClientVersionBytesMax;
    const std::string label(fits ? version : "other");
    Counter& counter = services_.metric_registry().AddCounter(
        "etcd_server_client_requests_total",
        "The total number of client requests per client version.",
        {{"type", stream ? "stream" : "unary"}, {"client_api_version", label}});
    it = known.emplace(label, &counter).first;
  }
  return *it->second;
}

}  // namespace mainstay::api
