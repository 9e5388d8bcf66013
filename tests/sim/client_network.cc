#include "tests/sim/client_network.h"

#include <utility>

#include "base/common/check.h"
#include "base/env/disk_errors.h"

namespace mainstay::sim {

ClientNetwork::ClientNetwork(World& world,
                             std::vector<std::unique_ptr<Node>>& nodes,
                             RequestChecker& requests)
    : world_(world), nodes_(nodes), requests_(requests) {
  for (const std::unique_ptr<Node>& node : nodes_) {
    node->OnEnd([this, number = node->number()](bool reset) { OnProcessExit(number, reset); });
  }
}

member::Server* ClientNetwork::Serving(int node, uint64_t incarnation) const {
  Node& at = *nodes_[static_cast<size_t>(node)];
  return at.ready() && at.incarnation() == incarnation && at.disk().powered() ? &at.server()
                                                                              : nullptr;
}

void ClientNetwork::Begin(int node,
                          bool also_by_learner,
                          Span timeout,
                          std::string request,
                          Done done,
                          std::function<void(uint64_t call, member::Server&)> start) {
  const uint64_t call = next_call_++;
  const uint64_t incarnation = nodes_[static_cast<size_t>(node)]->incarnation();
  calls_.emplace(call, Call{node, incarnation, std::move(done), timeout, std::move(request)});
  world_.After(timeout, [this, call] { Complete(call, {.outcome = Response::Outcome::kLost}); });
  if (world_.Chance(lost_percent_)) {
    return;
  }
  WhenAwake(node, Delay(),
            [this, call, node, also_by_learner, incarnation, start = std::move(start)] {
              if (!calls_.contains(call)) {
                return;
              }
              member::Server* server = Serving(node, incarnation);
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

void ClientNetwork::WhenAwake(int node, Span after, std::function<void()> what) {
  world_.After(after, [this, node, what = std::move(what)]() mutable {
    Node& at = *nodes_[static_cast<size_t>(node)];
    if (at.running() && at.process().paused_until() > world_.now()) {
      WhenAwake(node, at.process().paused_until() - world_.now(), std::move(what));
    } else {
      what();
    }
  });
}

void ClientNetwork::Respond(uint64_t call, Response response) {
  const auto found = calls_.find(call);
  if (found == calls_.end() || world_.Chance(lost_percent_)) {
    return;
  }
  response.node = found->second.node;
  world_.After(Delay(), [this, call, response = std::move(response)]() mutable {
    Complete(call, std::move(response));
  });
}

void ClientNetwork::Refuse(uint64_t call, Error error) {
  Respond(call, {.outcome = Response::Outcome::kRefused, .error = error});
}

void ClientNetwork::Complete(uint64_t call, Response response) {
  if (auto node = calls_.extract(call); !node.empty()) {
    response.node = node.mapped().node;
    world_.AddToTrace(call ^ static_cast<uint64_t>(response.revision) << 20 ^
                      static_cast<uint64_t>(response.error) << 8);
    node.mapped().done(std::move(response));
  }
}

// Called when a member's process exits. If `reset` is true, its pending calls fail promptly, as
// after a TCP reset. Otherwise they time out.
void ClientNetwork::OnProcessExit(int node, bool reset) {
  if (!reset) {
    return;
  }
  for (auto& [id, state] : calls_) {
    if (state.node == node) {
      world_.After(Delay(),
                   [this, call = id] { Complete(call, {.outcome = Response::Outcome::kLost}); });
    }
  }
}

member::Responder ClientNetwork::ResponderOf(uint64_t call, bool barrier) {
  return member::Responder::Calling([this, call, barrier](member::Reply&& reply) {
    call == refusable_ ? Refuse(call, reply.error) : OnReply(call, std::move(reply), barrier);
  });
}

member::Responder ClientNetwork::WriteResponderOf(uint64_t call, RequestChecker::Key key) {
  return member::Responder::Calling([this, call, key](member::Reply&& reply) {
    // Clients take these errors to mean that they can safely send the write again.
    if (call == refusable_ || reply.error == Error::kNoLeader ||
        reply.error == Error::kNoConnection || reply.error == Error::kTooManyRequests) {
      requests_.OnRefused(key);
    }
    call == refusable_ ? Refuse(call, reply.error)
                       : OnReply(call, std::move(reply), /*barrier=*/false);
  });
}

// Handles the server's reply to `call`. If `barrier` is true, the reply is for the ReadIndex step
// of a linearizable read. The read itself is then scheduled as a separate simulator event, so that
// it does not run inside the member's current task.
void ClientNetwork::OnReply(uint64_t call, member::Reply&& reply, bool barrier) {
  const auto found = calls_.find(call);
  if (found == calls_.end() || Serving(found->second.node, found->second.incarnation) == nullptr) {
    return;
  }
  if (barrier && reply.error == Error::kOk) {
    return WhenAwake(found->second.node, std::chrono::microseconds(10),
                     [this, call] { ServeRange(call); });
  }
  Respond(call, {.error = reply.error, .revision = reply.revision, .body = std::move(reply.body)});
}

void ClientNetwork::Write(int node,
                          member::RequestKind kind,
                          std::string request,
                          Span timeout,
                          Done done,
                          std::string connection) {
  Begin(node, false, timeout, std::move(request), std::move(done),
        [this, node, kind, connection = std::move(connection)](uint64_t call,
                                                               member::Server& server) {
          member::Proposal proposal;
          proposal.kind = kind;
          proposal.request = Buffer::Copy(calls_.at(call).request);
          proposal.info.client_address = connection;
          Node& at = *nodes_[static_cast<size_t>(node)];
          proposal.responder = WriteResponderOf(
              call, requests_.OnSubmitted(at.id(), at.clock().WallNow(), proposal.request.view()));
          refusable_ = call;
          server.Propose({&proposal, 1});
        });
}

void ClientNetwork::Range(int node, std::string request, Span timeout, Done done) {
  mvcc::RangeRequest decoded;
  MS_CHECK(mvcc::DecodeRange(request, &decoded));
  Begin(node, decoded.serializable, timeout, std::move(request), std::move(done),
        [this](uint64_t call, member::Server& server) {
          mvcc::RangeRequest range;
          MS_CHECK(mvcc::DecodeRange(calls_.at(call).request, &range));
          if (range.serializable && !server.store_ok()) {
            // The API refuses such a call. For a linearizable read, the member itself must refuse.
            return Refuse(call, Error::kStoreFault);
          }
          if (range.serializable || server.ReadBarrierInline()) {
            return ServeRange(call);
          }
          refusable_ = call;
          server.ReadBarrier(ResponderOf(call, /*barrier=*/true));
        });
}

void ClientNetwork::ServeRange(uint64_t call) {
  const auto found = calls_.find(call);
  if (found == calls_.end()) {
    return;
  }
  const member::Server* server = Serving(found->second.node, found->second.incarnation);
  if (server == nullptr) {
    return;
  }
  mvcc::RangeRequest range;
  MS_CHECK(mvcc::DecodeRange(found->second.request, &range));
  StatusOr<ErrorOr<mvcc::RangeResult>> result = server->View().Range(range);
  const bool met_damage =
      absl::IsDataLoss(result.status()) && node(found->second.node).has_latent_damage();
  if (IsTransientDiskError(result.status()) || met_damage) {
    // Report an injected fault to the client, as the real Range handler does.
    return Respond(call, {.error = Error::kStoreFault});
  }
  if (!result.ok()) {
    return world_.Violation("a range failed with a store error: " +
                            std::string(Message(result.status())));
  }
  Response response{.error = result->error()};
  if (result->ok()) {
    response.range = **std::move(result);
    response.revision = response.range.revision;
  }
  Respond(call, std::move(response));
}

void ClientNetwork::KeepAlive(int node, LeaseId lease, Span timeout, Done done) {
  Begin(node, false, timeout, "", std::move(done),
        [this, lease](uint64_t call, member::Server& server) {
          server.LeaseRenew(lease, ResponderOf(call));
        });
}

void ClientNetwork::ChangeMembers(int node, member::MemberChange change, Span timeout, Done done) {
  Begin(node, false, timeout, "", std::move(done),
        [this, change = std::move(change)](uint64_t call, member::Server& server) {
          server.ChangeMembers(change, ResponderOf(call));
        });
}

void ClientNetwork::MoveLeader(int node, MemberId to, Span timeout, Done done) {
  Begin(node, false, timeout, "", std::move(done),
        [this, to](uint64_t call, member::Server& server) {
          server.MoveLeader(to, ResponderOf(call));
        });
}

void ClientNetwork::HashKv(int node, int64_t revision, Span timeout, Done done) {
  Begin(node, false, timeout, "", std::move(done),
        [this, revision](uint64_t call, member::Server& server) {
          refusable_ = call;
          server.HashKv(revision, ResponderOf(call));
        });
}

}  // namespace mainstay::sim
