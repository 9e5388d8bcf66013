// server::Proposer: the way into "raft". It admits a request, gives it an id and a deadline, and
// encodes its entry.
//
// Threads  Any.
// Errors   Answered at once, and never proposed: kStopped, kStoreFault, kTooManyRequests (apply lags
//          behind), kNoSpace, kRequestTooLarge.
#pragma once

#include <atomic>
#include <span>
#include <string_view>

#include "member/replication/consensus.h"
#include "member/replication/raft_driver.h"
#include "member/request/authorize.h"
#include "member/request/proposal.h"
#include "member/request/request_ids.h"

namespace mainstay::server {

class Proposer final : public Consensus {
 public:
  struct Params {
    const Options& options;
    Clock& clock;
    SharedState& shared;
    RaftDriver& driver;
    const Authorizer& authorizer;
    MemberId self;
  };
  explicit Proposer(Params params) : p_(params), ids_(p_.self, p_.clock.WallNow()) {}

  // As Server::Propose().
  void Propose(std::span<Proposal> batch);
  // Raises the NOSPACE alarm when it refuses.
  Error CheckQuota(RequestKind kind, std::string_view request);
  // Proposes ACTIVATE NOSPACE for this member, once a second at most.
  void RaiseNoSpace();

  void ReadBarrier(Responder responder) override;
  void ProposeOwn(RequestKind kind, Buffer request, Term only_term, Responder responder) override;
  void ProposeConfChange(raft::ConfChange change, Responder responder) override;
  void TransferLeadership(MemberId to,
                          std::chrono::nanoseconds timeout,
                          Responder responder) override;

 private:
  // kOk while clients are served.
  Error Serving() const;
  Error Admit(const Proposal& proposal);
  // Takes the proposal's responder if it succeeds.
  ErrorOr<PendingProposal> Prepare(Proposal& proposal, MonoTime now);
  void SubmitOwn(PendingProposal proposal);

  const Params p_;
  RequestIds ids_;
  std::atomic<int64_t> alarm_raised_ns_{-1};
};

}  // namespace mainstay::server
