#include "tests/sim/paced_client.h"

#include <utility>

#include "fmt/format.h"
#include "fmt/ranges.h"

#include "base/common/error_table.h"
#include "base/common/metrics.h"
#include "member/context/context.h"
#include "tests/sim/requests.h"

namespace mainstay::sim {
namespace {

constexpr Span kPacedDeadline = std::chrono::seconds(10);
constexpr std::chrono::seconds kPacedTtl(10);
constexpr size_t kPacedValueBytes = 1500;  // More than the fault "mtu" lets through.
// The next three values are those of etcd's Go client.
constexpr int kAttemptsMax = 100;
constexpr Span kRetryPause = std::chrono::milliseconds(25);
constexpr Span kRenewalPause = std::chrono::milliseconds(500);
// A member in trouble refuses a request this often before it concludes that the client has no choice.
constexpr int kRefusalsMax = 8;

bool GoClientRetries(bool write, const Response& response) {
  if (response.outcome == Response::Outcome::kLost) {
    return !write;
  }
  // A refusal without an error comes from a member that is not running or not ready.
  return response.error == Error::kOk || response.error == Error::kNoConnection ||
         (!write && ErrorCode(response.error) == absl::StatusCode::kUnavailable);
}

}  // namespace

PacedClient::PacedClient(ClientContext context, std::vector<int> nodes, Span interval)
    : c_(context), nodes_(std::move(nodes)), interval_(interval) {
  for (const int node : nodes_) {
    Session& session = sessions_.emplace_back();
    session.watch_node = session.lease_node = node;
    session.next_revision = c_.history.revision() + 1;
    Grant(session);
  }
  c_.world.After(c_.world.Between(Span(0), interval_), [this] { Tick(); });
}

void PacedClient::Tick() {
  if (stopped_) {
    return;
  }
  const std::string key = fmt::format("/paced/{}", c_.world.random().Below(8));
  Send({key, c_.checker.NewValue(kPacedValueBytes), c_.world.now(), c_.checker.seen()});
  c_.world.After(interval_ / 2,
                 [this, key] { Send({key, "", c_.world.now(), c_.checker.seen()}); });
  std::erase_if(reads_, [this](const auto& read) {
    const auto& [request, node] = read.second;
    const bool leaves = SendsAway(node);
    if (leaves) {
      SendAway(request, node, Span(0));
    }
    return leaves;
  });
  for (Session& session : sessions_) {
    TendWatch(session);
    TendLease(session);
  }
  c_.world.After(interval_, [this] { Tick(); });
}

int PacedClient::NextNode() {
  return nodes_[turn_++ % nodes_.size()];
}

bool PacedClient::SendsAway(int node) const {
  const Node& at = c_.client_network.node(node);
  return !at.ready() || !at.server().GetHealth().serving;
}

void PacedClient::Complain(std::string_view what) {
  c_.world.Violation(fmt::format("the client of member {} {}", fmt::join(nodes_, ", "), what));
}

void PacedClient::Send(Request request) {
  using enum member::Condition;
  ++request.attempts;
  const int node = NextNode();
  const Node& at = c_.client_network.node(node);
  if (!at.ready() || at.server().GetHealth().stopping) {
    return SendAway(request, node, Span(0));
  }
  const member::Condition condition = at.server().context().shared.health.condition();
  if (condition != kHealthy && ++request.refusals[node] <= kRefusalsMax) {
    SendAway(request, node, Span(0));
  } else if (request.value.empty()) {
    Read(request, node);
  } else if (condition == kBlocked) {
    SendAway(request, node, at.server().options().request_timeout() / kAttemptsMax);
  } else {
    c_.client_network.Write(
        node, member::RequestKind::kPut, PutBytes(request.key, request.value),
        request.began + kPacedDeadline - c_.world.now(),
        [this, request](const Response& response) { OnResponse(request, response); });
  }
}

void PacedClient::Read(const Request& request, int node) {
  reads_.emplace(++next_read_, std::pair(request, node));
  c_.client_network.Range(node, RangeBytes({.key = request.key}),
                          request.began + kPacedDeadline - c_.world.now(),
                          [this, number = next_read_](const Response& response) {
                            if (const auto read = reads_.extract(number)) {
                              OnResponse(read.mapped().first, response);
                            }
                          });
}

void PacedClient::SendAway(const Request& request, int node, Span after) {
  c_.world.After(after + c_.client_network.Delay(), [this, request, node] {
    OnResponse(request, {.node = node, .error = Error::kNoConnection});
  });
}

void PacedClient::OnResponse(const Request& request, const Response& response) {
  const bool write = !request.value.empty();
  const Span took = c_.world.now() - request.began;
  const auto describe = [&] {
    return fmt::format("a {} through member {} after {:.1f} s", write ? "put" : "read",
                       response.node, Seconds(took));
  };
  if (response.ok()) {
    CheckResult(request, response);
    if (tolerance_ && took > tolerance_->latency) {
      Complain("completes " + describe());
    }
  } else if (GoClientRetries(write, response) && request.attempts < kAttemptsMax &&
             took < kPacedDeadline) {
    // The Go client pauses whenever it has tried a majority of its members.
    const bool pauses = request.attempts % (std::ssize(nodes_) / 2 + 1) == 0;
    c_.world.After(pauses ? kRetryPause : Span(0), [this, request] { Send(request); });
  } else if (tolerance_ && ++failures_ > tolerance_->failures) {
    Complain(fmt::format("sees failure number {}, of {}: {}", failures_, describe(),
                         response.error == Error::kOk ? "no response" : ErrorText(response.error)));
  }
}

void PacedClient::CheckResult(const Request& request, const Response& response) {
  c_.checker.CheckFresh("a request", response, request.seen_before);
  if (request.value.empty()) {
    return c_.checker.CheckRange(request.key, "", response.revision, 0, response);
  }
  ++c_.checker.acknowledged;
  const History::Version version = c_.history.Find(request.key, response.revision);
  if (version.revision != response.revision || version.change->value != request.value) {
    Complain(fmt::format("does not find its put in revision {}", response.revision));
  }
}

void PacedClient::Grant(Session& session) {
  session.lease = LeaseId(static_cast<int64_t>(c_.world.random().Next64() >> 1 | 1));
  session.renewed = c_.world.now();
  c_.client_network.Write(session.lease_node, member::RequestKind::kLeaseGrant,
                          GrantBytes(session.lease.value(), kPacedTtl.count()), kPacedDeadline,
                          [this, &session](const Response&) { session.renew_at = c_.world.now(); });
}

void PacedClient::TendLease(Session& session) {
  if (tolerance_ && c_.world.now() - session.renewed > kPacedTtl) {
    return Complain(
        fmt::format("loses a lease that it renews through member {}", session.lease_node));
  }
  if (c_.world.now() < session.renew_at) {
    return;
  }
  session.renew_at = c_.world.now() + kRenewalPause;
  for (size_t i = 0; i < nodes_.size() && SendsAway(session.lease_node); ++i) {
    session.lease_node = NextNode();
  }
  c_.client_network.KeepAlive(
      session.lease_node, session.lease, kPacedDeadline,
      [this, &session](const Response& response) {
        if (!response.ok() && response.node == session.lease_node) {
          session.lease_node = NextNode();
        } else if (response.ok() && std::get<member::LeaseRenewResult>(response.body).ttl_s > 0) {
          session.renewed = c_.world.now();
          session.renew_at = c_.world.now() + Span(kPacedTtl) / 3;
        }
      });
}

void PacedClient::TendWatch(Session& session) {
  if (tolerance_ && session.next_revision <= c_.history.revision() &&
      c_.world.now() - c_.history.commit(session.next_revision).first_seen >
          tolerance_->event_delay) {
    return Complain(fmt::format("waits too long for an event from member {}", session.watch_node));
  }
  if (std::exchange(session.watch_broken, false) || SendsAway(session.watch_node)) {
    session.watch = nullptr;
    session.watch_node = nodes_[c_.world.random().Below(nodes_.size())];
  }
  if (session.watch != nullptr || SendsAway(session.watch_node)) {
    return;
  }
  const auto receive = [this, &session](const etcdserverpb::WatchResponse& response) {
    for (const auto& event : response.events()) {
      if (event.kv().mod_revision() != session.next_revision++) {
        Complain(fmt::format("receives revision {} out of order", event.kv().mod_revision()));
      }
    }
  };
  session.watch = WatchStream::Open(
      c_.world, c_.client_network, c_.client_network.node(session.watch_node), c_.fragment_bytes,
      {.message = receive, .broken = [&session] { session.watch_broken = true; }});
  if (session.watch != nullptr) {
    session.watch->Create(
        {.key = "/paced/", .range_end = "/paced0", .start_revision = session.next_revision});
  }
}

}  // namespace mainstay::sim
