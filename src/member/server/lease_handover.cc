#include "member/server/lease_handover.h"

#include <algorithm>
#include <span>
#include <vector>

#include "base/common/coding.h"
#include "base/common/log.h"

namespace mainstay::member {
namespace {

// A request is the term, followed by an ID and the remaining nanoseconds for each lease. Each is
// one word, so this many leases keep the body below 64 KiB. A peer rejects a larger call.
constexpr size_t kDeadlinesPerCall = 4000;
constexpr size_t kDeadlineWordBytes = 8;

// Builds the request for the first kDeadlinesPerCall of `leases`. Each gets at least the time
// `least`.
transport::Call DeadlinesCall(Term term,
                              std::span<const lease::TimeLeft> leases,
                              lease::Time least) {
  transport::Call call = CallOf(transport::kLeaseDeadlinesRoute);
  AppendBE64(&call.body, term.value());
  for (const auto& [id, left] : leases.first(std::min(leases.size(), kDeadlinesPerCall))) {
    AppendBE64(&call.body, static_cast<uint64_t>(id.value()));
    AppendBE64(&call.body, static_cast<uint64_t>(std::max(left, least).count()));
  }
  return call;
}

}  // namespace

Sequence LeaseHandover::Send(Term term, MonoTime fault_began, absl::AnyInvocable<void()> done) {
  if (lessor_.size() == 0) {
    co_return done();
  }
  // Apply all entries of `term` first. They may have revoked a lease and granted its ID again, and
  // the old deadline would then end the new lease early.
  Step step;
  consensus_.ReadBarrier(step.responder());
  Error error = (co_await step).error;
  // Measure from the start of the fault that caused the handover, because clients may have been
  // unable to renew since then. Without a fault, `fault_began` is kNever, and the current time
  // counts.
  const std::vector<lease::TimeLeft> leases =
      lessor_.FormerDeadlines(term, std::min(fault_began, c_.clock.Now()));
  // The clients of a member that shuts down must reconnect before they can renew. Leave them time
  // for that, or a lease that was about to be renewed would expire because of a planned restart.
  // Two election timeouts are a round choice. A longer time would keep abandoned leases longer.
  const lease::Time least = stopping_.load() ? 2 * c_.options.election_timeout : lease::Time(0);
  // A failure ends the attempt. That is safe, because the restarted TTLs end no lease early.
  for (size_t at = 0; at < leases.size() && error == Error::kOk; at += kDeadlinesPerCall) {
    c_.peers.SendCall(
        c_.shared.leadership.leader(), DeadlinesCall(term, std::span(leases).subspan(at), least),
        c_.options.election_timeout, [&step](const StatusOr<transport::CallResponse>& response) {
          const bool taken = response.ok() && response->status == kHttpOk;
          step.Complete({.error = taken ? Error::kOk : Error::kNotPrimaryLessor});
        });
    error = (co_await step).error;
  }
  if (error != Error::kOk) {
    MS_LOG(kInfo, "the new leader did not take the lease deadlines, so the TTLs start again");
  }
  done();
}

Sequence LeaseHandover::Receive(std::string body,
                                absl::AnyInvocable<void(transport::CallResponse)> done) {
  // The body must be one word for the term and two for each lease.
  if (body.size() % (2 * kDeadlineWordBytes) != kDeadlineWordBytes) {
    co_return done({kHttpBadRequest});
  }
  // The lessor becomes the primary only when this member has applied an entry of its own term.
  // Until then it would ignore the deadlines.
  Step step;
  consensus_.ReadBarrier(step.responder());
  const Error error = (co_await step).error;
  if (error != Error::kOk) {
    co_return done({kHttpUnavailable});
  }
  const auto word = [&body](size_t at) { return static_cast<int64_t>(LoadBE64(body.data() + at)); };
  std::vector<lease::TimeLeft> leases;
  for (size_t at = kDeadlineWordBytes; at < body.size(); at += 2 * kDeadlineWordBytes) {
    leases.push_back({LeaseId(word(at)), lease::Time(word(at + kDeadlineWordBytes))});
  }
  // The lessor ignores the deadlines unless their term immediately precedes its own. A leader
  // in between may have renewed any lease. It also skips the leases that it has renewed itself.
  lessor_.InheritDeadlines(Term(LoadBE64(body.data())), leases, c_.clock.Now());
  done({kHttpOk});
}

}  // namespace mainstay::member
