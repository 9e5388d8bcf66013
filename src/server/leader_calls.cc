#include "server/leader_calls.h"

#include <algorithm>
#include <utility>

#include "raft/types.h"
#include "request/jobs.h"

namespace mainstay::server {
namespace {

// etcd's pause between two attempts.
constexpr std::chrono::nanoseconds kPause = std::chrono::milliseconds(50);
// A leader may wait so long for its store before it answers; then it says so.
constexpr std::chrono::nanoseconds kApplyWaitMax = std::chrono::seconds(1);

}  // namespace

bool LeaderCalls::Ask(Question question) {
  if (p_.peers == nullptr) {
    return false;
  }
  const MonoTime now = p_.clock.Now();
  const MemberId leader(p_.shared.leader.load());
  Due due{};
  {
    MutexLock lock(mu_);
    if (open_.size() >= kQuestionsMax) {
      return false;
    }
    due.id = next_id_++;
    Open& open = open_[due.id];
    open.question = std::make_shared<Question>(std::move(question));
    open.deadline = now + p_.options.request_timeout();
    if (leader != raft::kNoMember && leader != p_.self) {
      due = Take(due.id, open, leader, now);
    }
  }
  if (due.question != nullptr) {
    Send(due, leader);
  } else if (leader == p_.self) {
    p_.shared.timer.Wake();
  }
  return true;
}

LeaderCalls::Due LeaderCalls::Take(uint64_t id, Open& open, MemberId leader, MonoTime now) {
  open.asked = leader;
  open.again_at = now + kApplyWaitMax + p_.options.election_timeout;
  return {id, open.question};
}

void LeaderCalls::Send(const Due& due, MemberId leader) {
  p_.peers->Ask(leader, due.question->call, kApplyWaitMax + p_.options.election_timeout,
                [this, id = due.id, leader](const StatusOr<transport::CallAnswer>& answer) {
                  OnAnswer(id, leader, answer);
                });
}

void LeaderCalls::OnAnswer(uint64_t id,
                           MemberId from,
                           const StatusOr<transport::CallAnswer>& answer) {
  std::shared_ptr<Question> question;
  {
    MutexLock lock(mu_);
    const auto at = open_.find(id);
    if (at == open_.end()) {
      return;  // answered by another leader, or too late
    }
    question = at->second.question;
  }
  std::optional<Reply> reply = answer.ok() ? question->read(*answer) : std::nullopt;
  {
    MutexLock lock(mu_);
    const auto at = open_.find(id);
    if (at == open_.end()) {
      return;
    }
    if (reply) {
      open_.erase(at);
    } else if (at->second.asked == from) {
      at->second.again_at = p_.clock.Now() + kPause;
    }
  }
  if (reply) {
    Answer(question->reply_to, *std::move(reply));
  } else {
    p_.shared.timer.Wake();
  }
}

bool LeaderCalls::Run(MonoTime now) {
  const MemberId leader(p_.shared.leader.load());
  std::vector<Due> to_send;
  std::vector<std::shared_ptr<Question>> own;
  std::vector<std::shared_ptr<Question>> late;
  {
    MutexLock lock(mu_);
    for (auto at = open_.begin(); at != open_.end();) {
      Open& open = at->second;
      if (open.deadline <= now || leader == p_.self) {
        (leader == p_.self ? own : late).push_back(std::move(open.question));
        at = open_.erase(at);
        continue;
      }
      if (leader == raft::kNoMember) {
        open.asked = raft::kNoMember;  // the next one is asked at once, also if it is the same
      } else if (open.asked != leader || open.again_at <= now) {
        to_send.push_back(Take(at->first, open, leader, now));
      }
      ++at;
    }
  }
  for (const Due& due : to_send) {
    Send(due, leader);
  }
  for (const std::shared_ptr<Question>& question : own) {
    question->here();
  }
  for (const std::shared_ptr<Question>& question : late) {
    AnswerError(question->reply_to, leader == raft::kNoMember ? Error::kNoLeader : Error::kTimeout);
  }
  return !to_send.empty() || !own.empty() || !late.empty();
}

MonoTime LeaderCalls::NextWake() const {
  const bool leader_known = p_.shared.leader.load() != 0;
  MonoTime next = kNever;
  MutexLock lock(mu_);
  for (const auto& [id, open] : open_) {
    next = std::min(next, leader_known ? std::min(open.deadline, open.again_at) : open.deadline);
  }
  return next;
}

void LeaderCalls::FailAll(Error error) {
  std::map<uint64_t, Open> left;
  {
    MutexLock lock(mu_);
    left.swap(open_);
  }
  for (const auto& [id, open] : left) {
    AnswerError(open.question->reply_to, error);
  }
}

}  // namespace mainstay::server
