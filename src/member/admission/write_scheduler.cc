// write_scheduler.h explains the queues and the express writes.
#include "member/admission/write_scheduler.h"

#include <algorithm>
#include <utility>

#include "base/common/check.h"
#include "base/common/log.h"
#include "member/request/entry_codec.h"
#include "member/request/reply.h"
#include "member/space/prefix_usage.h"

namespace mainstay::member {
namespace {

using GateAction = SpaceGate::Verdict::Action;

// Bounds the memory of the queued writes. A larger queue would absorb a longer burst.
constexpr size_t kBacklogBytesMax = 256 << 20;
// A connection that uses less than this fraction of the queue's limits may exceed those limits, up
// to twice their size. A flood that fills the queue would otherwise make every client's writes
// fail.
constexpr size_t kLightShareDivisor = 16;
// The window is at most this fraction of the quota. The store does not show the writes in flight,
// so a larger window on each member could carry a small store far beyond its quota. The rule does
// not apply without a quota, or to a tiny one that keeps the behavior of etcd
// (Options::manages_space()).
constexpr int64_t kQuotaToWindowRatio = 128;
// Writes up to this size may skip the queue, as long as the cost of such writes in flight is below
// the following limits. A larger write would itself delay the express writes behind it. Without the
// limits, a flood over many connections would bypass the window. Protected writes have the higher
// limit, so that others cannot crowd them out. Higher limits would let more writes skip the queue,
// but each would wait behind more of them in Raft.
constexpr size_t kExpressBytesMax = 64 << 10;
constexpr int64_t kQuietExpressCostMax = 64 << 10;
constexpr int64_t kProtectedExpressCostMax = 256 << 10;
// A shorter wait is an ordinary burst, and is not worth a warning.
constexpr std::chrono::milliseconds kOverloadWarningWait{100};

// Returns the cost of the stored data that `write` reads. Without it, short transactions that
// compare large values would count as small, and could stall the applier. A byte that is read
// counts as an eighth, because reading is much cheaper than replicating.
int64_t CostOfWork(const PendingProposal& write) {
  return write.work_bytes / 8;
}

size_t SizeWithWork(const PendingProposal& write) {
  return write.data.size() + static_cast<size_t>(CostOfWork(write));
}

}  // namespace

WriteScheduler::WriteScheduler(const Options& options,
                               const SharedState& shared,
                               ReplyBatch& replies,
                               MetricRegistry& metrics,
                               SpaceGate* gate,
                               std::vector<PendingProposal>& ready)
    : options_(options),
      shared_(shared),
      replies_(replies),
      gate_(gate),
      ready_(ready),
      delayed_total_(
          metrics.AddCounter("mainstay_writes_delayed_for_space_total",
                             "Writes that were delayed because the store was almost full.")),
      overload_refusals_(metrics.AddCounter("mainstay_writes_refused_for_overload_total",
                                            "Writes that failed with \"too many requests\" because "
                                            "they could not be proposed in time.")),
      wait_seconds_(metrics.AddHistogram(
          "mainstay_write_queue_duration_seconds",
          "Time that writes waited for their turn. Writes that did not wait are not counted.",
          ExponentialBuckets(0.001, 2, 14))),
      window_bytes_(metrics.AddGauge(
          "mainstay_write_window_bytes",
          "Current limit on the writes that this member has proposed and not applied yet.")),
      backlog_bytes_gauge_(metrics.AddGauge("mainstay_write_queue_bytes",
                                            "Size of the writes that wait for their turn.")),
      window_(std::min(static_cast<int64_t>(options_.budgets.write_window_bytes),
                       options_.manages_space() ? options_.quota_bytes() / kQuotaToWindowRatio
                                                : WriteWindow::kCostMax)) {}

bool WriteScheduler::HasSpace(MonoTime now) {
  // The applier can also lag because of other members' writes, which the window does not count.
  // More writes would only wait in its queue, where nothing can overtake them.
  return window_.HasSpace(now) &&
         shared_.commit_index.load() <= shared_.applied_index.load() + kApplyLagMax;
}

bool WriteScheduler::MaySkipQueue(const PendingProposal& write) const {
  if (SizeWithWork(write) > kExpressBytesMax ||
      window_.express_cost() >= kProtectedExpressCostMax) {
    return false;
  }
  // A connection with a backlog is part of the overload, and must take its turn. A write with
  // `goes_first`, which is a lease grant or puts only protected keys, skips the queue even then. A
  // Kubernetes Lease could otherwise expire behind its own connection's backlog.
  return (window_.express_cost() < kQuietExpressCostMax &&
          waiting_.Backlog(write.connection) == 0) ||
         write.claim.goes_first;
}

void WriteScheduler::Add(PendingProposal write, MonoTime now) {
  QuietDetector& quiet = quiet_[write.connection % quiet_.size()];
  // A connection with a backlog is not quiet, even if its writes now arrive slowly.
  if (quiet.OnArrival(SizeWithWork(write), write.waiter.started) &&
      waiting_.Backlog(write.connection) == 0) {
    window_.OnQuietClient(now);
  }
  write.waiter.connection = write.connection;
  // A new write must not take the space for which queued writes are waiting.
  // Only a write that goes out of turn is express. All others count against the window.
  const bool its_turn = waiting_.empty() && HasSpace(now);
  if (its_turn || MaySkipQueue(write)) {
    const SpaceGate::Verdict verdict = Ask(write, now);
    Dispatch(std::move(write), verdict, /*express=*/!its_turn, now);
  } else {
    Enqueue(waiting_, std::move(write));
  }
}

bool WriteScheduler::Release(MonoTime now) {
  bool any = false;
  // The delayed writes and the waiting writes take turns, so that neither kind starves the other.
  // Once no delayed write can move, they are left alone until OnWindowMoved().
  while ((retry_delayed_ || !waiting_.empty()) && HasSpace(now)) {
    retry_delayed_ = retry_delayed_ && RetryDelayed(now);
    any = any || retry_delayed_ || !waiting_.empty();
    if (!waiting_.empty()) {
      const SpaceGate::Verdict verdict = AskAfterWait(waiting_.front(), now);
      Dispatch(Dequeue(waiting_, now), verdict, /*express=*/false, now);
    }
  }
  return any;
}

bool WriteScheduler::RetryDelayed(MonoTime now) {
  bool any = false;
  for (auto at = delayed_.begin(); at != delayed_.end() && HasSpace(now);) {
    Queue& queue = at->second;
    if (!queue.empty()) {
      const SpaceGate::Verdict verdict = AskAfterWait(queue.front(), now);
      // A write that now waits for something else changes its queue, or it would block this one.
      if (verdict.action != GateAction::kWait || verdict.queue != at->first) {
        Dispatch(Dequeue(queue, now), verdict, /*express=*/false, now);
        any = true;
      }
    }
    at = queue.empty() ? delayed_.erase(at) : std::next(at);
  }
  return any;
}

SpaceGate::Verdict WriteScheduler::AskAfterWait(const PendingProposal& write, MonoTime now) {
  // The client may have given up, and written a newer value through another member. This write
  // would then overwrite that value.
  if (write.waiter.responder.abandoned()) {
    return {.action = GateAction::kRefuse, .error = Error::kCanceled};
  }
  return Ask(write, now);
}

SpaceGate::Verdict WriteScheduler::Ask(const PendingProposal& write, MonoTime now) {
  // A transaction's work was estimated when it arrived. If its keys have been filled with large
  // values since, it could stall every member's applier for far longer than that estimate allows.
  if (shared_.store_used_bytes.load(std::memory_order_relaxed) > write.store_bytes_max) {
    return {.action = GateAction::kRefuse,
            .error = Error::kTooManyRequests,
            .detail = "the store has grown while this expensive transaction waited; send it again"};
  }
  if (gate_ == nullptr) {
    return {};
  }
  return gate_->Decide(write.claim, write.data.size(), window_.next_sequence(), now);
}

void WriteScheduler::Dispatch(PendingProposal write,
                              const SpaceGate::Verdict& verdict,
                              bool express,
                              MonoTime now) {
  switch (verdict.action) {
    case GateAction::kPass:
      write.waiter.sequence = window_.Start(write.data.size(), express, now, CostOfWork(write));
      ready_.push_back(std::move(write));
      break;
    case GateAction::kWait:
      delayed_total_.Add();
      Enqueue(delayed_[verdict.queue], std::move(write));
      break;
    case GateAction::kRefuse:
      Fail(write, {.error = verdict.error, .body = ErrorDetail{verdict.detail}});
      break;
  }
}

void WriteScheduler::Enqueue(Queue& queue, PendingProposal write) {
  const size_t own = queue.Backlog(write.connection);
  // The connection's bytes are estimated as if all of its writes were as large as this one.
  const bool light = own < kProposalsPendingMax / kLightShareDivisor &&
                     own * write.data.size() < kBacklogBytesMax / kLightShareDivisor;
  const size_t allowance = light ? 2 : 1;
  if (backlog() >= allowance * kProposalsPendingMax ||
      backlog_bytes_ >= allowance * kBacklogBytesMax) {
    return Fail(write, {.error = Error::kTooManyRequests});
  }
  ++backlog_;
  backlog_bytes_ += write.data.size();
  const uint64_t connection = write.connection;
  // Without the fixed cost, a flood of tiny writes would get far more than its share of turns.
  const uint64_t cost = SizeWithWork(write) + WriteWindow::kCostPerWrite;
  queue.Push(connection, cost, std::move(write));
}

PendingProposal WriteScheduler::Dequeue(Queue& queue, MonoTime now) {
  PendingProposal write = queue.Pop();
  --backlog_;
  backlog_bytes_ -= write.data.size();
  wait_seconds_.Observe(Seconds(now - write.waiter.started));
  return write;
}

void WriteScheduler::OnCommitted(const Waiter& waiter, Index index, MonoTime now) {
  // The member's own proposals do not pass through the window.
  if (waiter.sequence == 0) {
    return;
  }
  window_.OnCommitted(waiter.sequence, index);
  // A client that sends one write at a time is quiet too. That shows only when its writes commit.
  if (quiet_[waiter.connection % quiet_.size()].OnCommitted(waiter.started, now)) {
    window_.OnQuietClient(now);
  }
}

void WriteScheduler::OnApplied(Index index, MonoTime now) {
  window_.OnApplied(index, now);
  OnWindowMoved();
}

void WriteScheduler::Abandon(MonoTime time) {
  window_.Abandon(time);
  OnWindowMoved();
}

void WriteScheduler::OnWindowMoved() {
  retry_delayed_ = !delayed_.empty();
  if (gate_ != nullptr) {
    // SpaceGate counts the writes in flight, which the store's size does not show yet. A finished
    // write would otherwise count twice.
    gate_->OnFinished(window_.finished());
  }
}

void WriteScheduler::Tick(MonoTime now) {
  // A compaction or a new disk plan can make space although no write has finished.
  OnWindowMoved();
  if (gate_ != nullptr) {
    // Give back the reserve that compactions and deletes have freed, or vital writes would use it
    // up for good.
    gate_->ReleaseReserve();
  }
  WarnOfOverload(now);
  // Refuse a write while it would still have two election timeouts to commit. A write that was
  // proposed later than that could time out, and its client would not know the outcome.
  FailOlderThan(now - options_.request_timeout() + 2 * options_.election_timeout,
                shared_.leadership.has_leader() ? Error::kTooManyRequests : Error::kNoLeader);
  window_bytes_.Set(static_cast<double>(window_.limit()));
  backlog_bytes_gauge_.Set(static_cast<double>(backlog_bytes_));
}

void WriteScheduler::WarnOfOverload(MonoTime now) {
  // OldestOfBusiest() visits every connection, so it runs only if a warning may be logged. Without
  // a leader, the writes wait for the election, and no client is to blame.
  if (waiting_.empty() || now < warnings_.window_end() || !shared_.leadership.has_leader()) {
    return;
  }
  const PendingProposal& busiest = waiting_.OldestOfBusiest();
  if (now - busiest.waiter.started < kOverloadWarningWait || !warnings_.Allow(now)) {
    return;
  }
  DecodedEntry entry;
  MS_CHECK(DecodeEntry(busiest.data.view(), &entry));
  MS_LOG(kWarn, "writes arrive faster than they can be committed; delaying the busiest connections")
      .Str("busiest-remote", entry.header.client_address)
      .Str("busiest-user", PrintablePrefix(entry.header.username))
      .Unsigned("busiest-waiting-writes", waiting_.Backlog(busiest.connection))
      .Unsigned("waiting-writes", backlog())
      .Unsigned("waiting-bytes", backlog_bytes_)
      .Duration("waited", now - busiest.waiter.started);
}

void WriteScheduler::FailAll(Error error) {
  FailOlderThan(kNever, error);
}

void WriteScheduler::FailOlderThan(MonoTime time, Error error) {
  const auto fail_if_old = [&](PendingProposal& write) {
    if (write.waiter.started >= time) {
      return false;
    }
    --backlog_;
    backlog_bytes_ -= write.data.size();
    Fail(write, {.error = error});
    return true;
  };
  waiting_.RemoveOldest(fail_if_old);
  for (auto& [number, queue] : delayed_) {
    queue.RemoveOldest(fail_if_old);
  }
  std::erase_if(delayed_, [](const auto& named) { return named.second.empty(); });
  if (waiting_.empty() && delayed_.empty()) {
    MS_CHECK(backlog() == 0 && backlog_bytes_ == 0);  // I1
  }
}

void WriteScheduler::Fail(PendingProposal& write, Reply reply) {
  overload_refusals_.Add(reply.error == Error::kTooManyRequests ? 1 : 0);
  replies_.Add(write.waiter.responder, std::move(reply));
}

}  // namespace mainstay::member
