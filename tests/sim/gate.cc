#include "tests/sim/gate.h"

#include <utility>

#include "base/common/check.h"
#include "base/env/disk_errors.h"

namespace mainstay::sim {

Gate::Gate(World& world, std::vector<std::unique_ptr<Node>>& nodes) : world_(world), nodes_(nodes) {
  for (const std::unique_ptr<Node>& node : nodes_) {
    node->OnEnd([this, number = node->number()](bool reset) { Break(number, reset); });
  }
}

server::Server* Gate::Serving(int node, uint64_t life) const {
  Node& at = *nodes_[static_cast<size_t>(node)];
  return at.ready() && at.life() == life && at.disk().powered() ? &at.server() : nullptr;
}

void Gate::Begin(int node,
                 bool also_by_learner,
                 Span patience,
                 std::string request,
                 Done done,
                 std::function<void(uint64_t call, server::Server&)> start) {
  const uint64_t call = next_call_++;
  const uint64_t life = nodes_[static_cast<size_t>(node)]->life();
  calls_.emplace(call, Call{node, life, std::move(done), patience, std::move(request)});
  world_.After(patience, [this, call] { Settle(call, {.fate = Answer::Fate::kLost}); });
  if (world_.Chance(lost_percent_)) {
    return;
  }
  WhenAwake(node, Delay(), [this, call, node, also_by_learner, life, start = std::move(start)] {
    if (!calls_.contains(call)) {
      return;
    }
    server::Server* server = Serving(node, life);
    if (server == nullptr) {
      Refuse(call, Error::kOk);
    } else if (server->is_learner() && !also_by_learner) {
      Refuse(call, Error::kNotSupportedForLearner);
    } else {
      start(call, *server);
      refusable_ = 0;
    }
  });
}

// What waited while the member stood still comes in the order in which it arrived.
void Gate::WhenAwake(int node, Span after, std::function<void()> what) {
  world_.After(after, [this, node, what = std::move(what)]() mutable {
    Node& at = *nodes_[static_cast<size_t>(node)];
    if (at.running() && at.process().paused_until() > world_.now()) {
      WhenAwake(node, at.process().paused_until() - world_.now(), std::move(what));
    } else {
      what();
    }
  });
}

void Gate::Respond(uint64_t call, Answer answer) {
  const auto found = calls_.find(call);
  if (found == calls_.end() || world_.Chance(lost_percent_)) {
    return;
  }
  answer.node = found->second.node;
  world_.After(Delay(), [this, call, answer = std::move(answer)]() mutable {
    Settle(call, std::move(answer));
  });
}

void Gate::Refuse(uint64_t call, Error error) {
  Respond(call, {.fate = Answer::Fate::kRefused, .error = error});
}

void Gate::Settle(uint64_t call, Answer answer) {
  if (auto node = calls_.extract(call); !node.empty()) {
    answer.node = node.mapped().node;
    world_.Note(call ^ static_cast<uint64_t>(answer.revision) << 20 ^
                static_cast<uint64_t>(answer.error) << 8);
    node.mapped().done(std::move(answer));
  }
}

// The process ends: its connections are reset, or nobody hears of it.
void Gate::Break(int node, bool reset) {
  if (!reset) {
    return;
  }
  for (auto& [call, state] : calls_) {
    if (state.node == node) {
      world_.After(Delay(), [this, call = call] { Settle(call, {.fate = Answer::Fate::kLost}); });
    }
  }
}

server::Responder Gate::ResponderOf(uint64_t call, bool barrier) {
  return server::Responder::Calling([this, call, barrier](server::Reply&& reply) {
    call == refusable_ ? Refuse(call, reply.error) : Arrive(call, std::move(reply), barrier);
  });
}

// On a task of the member: what goes on, goes on elsewhere.
void Gate::Arrive(uint64_t call, server::Reply&& reply, bool barrier) {
  const auto found = calls_.find(call);
  if (found == calls_.end() || Serving(found->second.node, found->second.life) == nullptr) {
    return;
  }
  if (barrier && reply.error == Error::kOk) {
    return WhenAwake(found->second.node, std::chrono::microseconds(10),
                     [this, call] { Serve(call); });
  }
  Respond(call, {.error = reply.error, .revision = reply.revision, .body = std::move(reply.body)});
}

void Gate::Write(
    int node, server::RequestKind kind, std::string request, Span patience, Done done) {
  Begin(node, false, patience, std::move(request), std::move(done),
        [this, kind](uint64_t call, server::Server& server) {
          server::Proposal proposal;
          proposal.kind = kind;
          proposal.request = Buffer::Copy(calls_.at(call).request);
          proposal.responder = ResponderOf(call);
          refusable_ = call;
          server.Propose({&proposal, 1});
        });
}

void Gate::Range(int node, std::string request, Span patience, Done done) {
  mvcc::RangeRequest asked;
  MS_CHECK(mvcc::DecodeRange(request, &asked));
  Begin(node, asked.serializable, patience, std::move(request), std::move(done),
        [this](uint64_t call, server::Server& server) {
          mvcc::RangeRequest range;
          MS_CHECK(mvcc::DecodeRange(calls_.at(call).request, &range));
          if (range.serializable || server.ReadBarrierInline()) {
            return Serve(call);
          }
          refusable_ = call;
          server.ReadBarrier(ResponderOf(call, /*barrier=*/true));
        });
}

void Gate::Serve(uint64_t call) {
  const auto found = calls_.find(call);
  if (found == calls_.end()) {
    return;
  }
  const server::Server* server = Serving(found->second.node, found->second.life);
  if (server == nullptr) {
    return;
  }
  mvcc::RangeRequest range;
  MS_CHECK(mvcc::DecodeRange(found->second.request, &range));
  StatusOr<ErrorOr<mvcc::RangeResult>> result = server->View().Range(range);
  if (IsTransientDiskError(Message(result.status()))) {
    return Respond(call, {.error = Error::kStoreFault});  // Unavailable, as for a real client
  }
  if (!result.ok()) {
    return world_.Violation("a range met a broken store: " + std::string(Message(result.status())));
  }
  Answer answer{.error = result->error()};
  if (result->ok()) {
    answer.range = **std::move(result);
    answer.revision = answer.range.revision;
  }
  Respond(call, std::move(answer));
}

void Gate::KeepAlive(int node, LeaseId lease, Span patience, Done done) {
  Begin(node, false, patience, "", std::move(done),
        [this, lease](uint64_t call, server::Server& server) {
          server.LeaseRenew(lease, ResponderOf(call));
        });
}

void Gate::ChangeMembers(int node, server::MemberChange change, Span patience, Done done) {
  Begin(node, false, patience, "", std::move(done),
        [this, change = std::move(change)](uint64_t call, server::Server& server) {
          server.ChangeMembers(change, ResponderOf(call));
        });
}

void Gate::MoveLeader(int node, MemberId to, Span patience, Done done) {
  Begin(node, false, patience, "", std::move(done),
        [this, to](uint64_t call, server::Server& server) {
          server.MoveLeader(to, ResponderOf(call));
        });
}

void Gate::HashKv(int node, int64_t revision, Span patience, Done done) {
  Begin(node, false, patience, "", std::move(done),
        [this, revision](uint64_t call, server::Server& server) {
          refusable_ = call;
          server.HashKv(revision, ResponderOf(call));
        });
}

}  // namespace mainstay::sim
