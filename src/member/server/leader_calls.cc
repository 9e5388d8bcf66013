#include "member/server/leader_calls.h"

#include <algorithm>
#include <utility>

#include "raft/types.h"

namespace mainstay::member {
namespace {

// The pause before a failed call is retried, so that a refused connection causes no busy loop. etcd
// uses the same value.
constexpr std::chrono::nanoseconds kPause = std::chrono::milliseconds(50);
// An etcd leader may wait this long for its apply loop before it responds to a lease request. This
// time is added to the timeout of each forwarded request. The rest of that timeout is one election
// timeout, after which a silent leader is probably being replaced.
constexpr std::chrono::nanoseconds kApplyWaitMax = std::chrono::seconds(1);

}  // namespace

void LeaderCalls::SendCall(Request request, Responder responder) {
  // FailAll() may already have run, and the request would then never get its reply.
  if (!c_.shared.accepting.load()) {
    return responder.Send(Error::kStopped);
  }
  const MonoTime now = c_.clock.Now();
  const MemberId leader = c_.shared.leadership.leader();
  Due due{};
  {
    MutexLock lock(mu_);
    if (open_.size() < kRequestsMax) {
      due.id = next_id_++;
      Open& open = open_[due.id];
      open.request = std::make_shared<Request>(std::move(request));
      open.responder = std::move(responder);
      open.deadline = now + c_.options.request_timeout();
      if (leader != raft::kNoMember && leader != c_.self) {
        due = MarkSent(due.id, open, leader, now);
      }
    }
  }
  if (due.id == 0) {
    // NOLINTNEXTLINE(bugprone-use-after-move): `responder` was moved only if due.id is not 0.
    responder.Send(Error::kTooManyRequests);
  } else if (due.request != nullptr) {
    Send(due, leader);
  } else if (leader == c_.self) {
    // This member has just become the leader. Let Run() hand the request back at once.
    c_.shared.timer.Wake();
  }
}

LeaderCalls::Due LeaderCalls::MarkSent(uint64_t id, Open& open, MemberId leader, MonoTime now) {
  open.sent_to = leader;
  open.retry_at = now + kApplyWaitMax + c_.options.election_timeout;
  return {id, open.request};
}

void LeaderCalls::Send(const Due& due, MemberId leader) {
  c_.peers.SendCall(leader, due.request->call, kApplyWaitMax + c_.options.election_timeout,
                    [this, due, leader](const StatusOr<transport::CallResponse>& response) {
                      OnResponse(due, leader, response);
                    });
}

void LeaderCalls::OnResponse(const Due& due,
                             MemberId from,
                             const StatusOr<transport::CallResponse>& response) {
  std::optional<Reply> reply = response.ok() ? due.request->read(*response) : std::nullopt;
  Responder responder;
  {
    MutexLock lock(mu_);
    const auto at = open_.find(due.id);
    if (at == open_.end()) {
      return;  // The request has already completed or timed out.
    }
    if (reply) {
      responder = std::move(at->second.responder);
      open_.erase(at);
    } else if (at->second.sent_to == from) {
      // A late failure from a former leader says nothing about the call to the current one.
      at->second.retry_at = c_.clock.Now() + kPause;
    }
  }
  if (reply) {
    responder.Send(*std::move(reply));
  } else {
    c_.shared.timer.Wake();
  }
}

bool LeaderCalls::Run(MonoTime now) {
  const MemberId leader = c_.shared.leadership.leader();
  std::vector<Due> to_send;
  std::vector<Responder> ended;
  {
    MutexLock lock(mu_);
    for (auto at = open_.begin(); at != open_.end();) {
      Open& open = at->second;
      // A new leader is asked at once. Waiting for the call to the old one could let the lease
      // expire.
      const bool is_due = open.sent_to != leader || open.retry_at <= now;
      // A keep-alive is not repeated once its client has gone, because it would extend the lease
      // of a client that may be dead.
      const bool is_unwanted = is_due && open.responder.abandoned();
      if (open.deadline <= now || leader == c_.self || is_unwanted) {
        ended.push_back(std::move(open.responder));
        at = open_.erase(at);
        continue;
      }
      if (leader == raft::kNoMember) {
        // There is no leader. Clear `sent_to`, so that the request is resent as soon as a leader is
        // elected, even if the previous leader wins again.
        open.sent_to = raft::kNoMember;
      } else if (is_due) {
        to_send.push_back(MarkSent(at->first, open, leader, now));
      }
      ++at;
    }
  }
  for (const Due& due : to_send) {
    Send(due, leader);
  }
  const Error late = leader == raft::kNoMember ? Error::kNoLeader : Error::kTimeout;
  for (Responder& responder : ended) {
    responder.Send(leader == c_.self ? Error::kLeaderChanged : late);
  }
  return !to_send.empty() || !ended.empty();
}

MonoTime LeaderCalls::NextWake() const {
  const bool leader_known = c_.shared.leadership.has_leader();
  MonoTime next = kNever;
  MutexLock lock(mu_);
  for (const auto& [id, open] : open_) {
    // Without a leader, Run() cannot retry, so a `retry_at` in the past would cause a busy loop.
    next = std::min(next, leader_known ? std::min(open.deadline, open.retry_at) : open.deadline);
  }
  return next;
}

void LeaderCalls::FailAll(Error error) {
  std::map<uint64_t, Open> left;
  {
    MutexLock lock(mu_);
    left.swap(open_);
  }
  for (auto& [id, open] : left) {
    open.responder.Send(error);
  }
}

}  // namespace mainstay::member
