// A simulated client that grants a lease, attaches a key, renews the lease for a while, and then
// revokes or abandons it.
//
// The client checks that the lease lives for at least its TTL after the last successful renewal,
// even if the leader changes. It also checks that an abandoned lease expires and its key is
// deleted.
#include <memory>

#include "fmt/format.h"

#include "tests/sim/client.h"
#include "tests/sim/requests.h"

namespace mainstay::sim {
namespace {

constexpr int64_t kTtlMin = 2;
constexpr uint64_t kTtlSpread = 6;
constexpr Span kPauseMax = std::chrono::milliseconds(1500);
constexpr Span kLastMoment = std::chrono::milliseconds(300);

class LeaseClient : public Client {
 public:
  explicit LeaseClient(ClientContext context)
      : Client(context, kPauseMax), number_(context.world.random().Next64()) {
    c_.history.OnCommit(
        [this](int64_t revision, const Commit& commit) { OnCommit(revision, commit); });
  }
  std::string_view name() const override { return "lease"; }

  void CheckSettled() override {
    for (const std::string& key : abandoned_) {
      if (c_.history.Find(key, c_.history.revision()).live()) {
        c_.world.Violation(fmt::format("{} still exists although its lease was abandoned", key));
      }
    }
  }

 protected:
  // Returns the delay before the next operation. Unlike the other clients, this client stays active
  // while the simulated load is idle, because its lease would otherwise expire.
  Span NextPause() override {
    // Sometimes time the renewal so that it races with the expiry of the lease.
    const Span left = until_ - c_.world.now();
    if (attached_ && left > kLastMoment && c_.world.Chance(10)) {
      return left + c_.world.Between(-kLastMoment, 2 * kLastMoment);
    }
    return c_.world.Between(Span(0), kPauseMax);
  }
  void Next() override {
    if (!id_) {
      return Grant();
    }
    if (!attached_) {
      return Attach();
    }
    const uint64_t dice = c_.world.random().Below(100);
    if (dice < 4) {
      return Revoke();
    }
    if (dice < 10) {
      Abandon();
      return Done();
    }
    Renew();
  }

 private:
  void Grant() {
    const int64_t ttl = kTtlMin + static_cast<int64_t>(c_.world.random().Below(kTtlSpread));
    const int64_t id = static_cast<int64_t>(c_.world.random().Next64() >> 1 | 1);
    c_.client_network.Write(node(), member::RequestKind::kLeaseGrant, GrantBytes(id, ttl),
                            kClientTimeout,
                            [this, id, sent = c_.world.now()](const Response& response) {
                              if (!response.ok()) {
                                return Failed();
                              }
                              id_ = id;
                              ttl_ = std::get<member::LeaseGrantResult>(response.body).ttl_s;
                              key_ = fmt::format("/lease/{:x}/{}", number_, next_key_++);
                              ended_ = false;
                              attached_ = false;
                              OnRenewed(sent);
                              Done();
                            });
  }

  // Called after a successful grant or renewal that was sent at time `sent`. Advances until_, the
  // time before which the lease must not expire. The TTL is shortened by the largest clock drift,
  // because a leader with a fast clock may expire the lease that much earlier.
  void OnRenewed(MonoTime sent) {
    const Span ttl = std::chrono::seconds(ttl_);
    until_ = std::max(until_, sent + ttl - ttl * c_.clock_error_ppm / 1'000'000);
    if (ended_ && ended_at_ < until_) {
      c_.world.Violation(
          fmt::format("lease {:x} was renewed although it had ended at revision {}", *id_, end_));
    }
  }

  // Handles a "lease not found" response. Reports a violation if the lease's TTL has not run out
  // yet.
  void OnLeaseNotFound(std::string_view who) {
    if (c_.world.now() < until_) {
      c_.world.Violation(fmt::format("{} does not find lease {:x}, which has {} ms left", who, *id_,
                                     (until_ - c_.world.now()) / std::chrono::milliseconds(1)));
    }
    Abandon();
    Done();
  }

  void Abandon() {
    abandoned_.push_back(key_);
    id_.reset();
    until_ = MonoTime{0};
  }

  void Attach() {
    c_.client_network.Write(node(), member::RequestKind::kPut,
                            PutBytes(key_, c_.checker.NewValue(20), *id_), kClientTimeout,
                            [this](const Response& response) {
                              if (response.outcome == Response::Outcome::kResponded &&
                                  response.error == Error::kLeaseNotFound) {
                                return OnLeaseNotFound("a put");
                              }
                              if (!response.ok()) {
                                return Failed();
                              }
                              attached_ = true;
                              Done();
                            });
  }

  void Renew() {
    c_.client_network.KeepAlive(
        node(), LeaseId(*id_), kClientTimeout,
        [this, sent = c_.world.now()](const Response& response) {
          if (!response.ok()) {
            return Failed();
          }
          if (std::get<member::LeaseRenewResult>(response.body).ttl_s == 0) {
            return OnLeaseNotFound("a renewal");
          }
          OnRenewed(sent);
          Done();
        });
  }

  void Revoke() {
    revoking_ = true;
    c_.client_network.Write(
        node(), member::RequestKind::kLeaseRevoke, RevokeBytes(*id_), kClientTimeout,
        [this](const Response& response) {
          if (response.ok() && c_.history.Find(key_, response.revision).live()) {
            c_.world.Violation(fmt::format("{} outlives its revoked lease", key_));
          }
          revoking_ = false;
          Abandon();
          response.ok() ? Done() : Failed();
        });
  }

  void OnCommit(int64_t revision, const Commit& commit) {
    if (!id_) {
      return;
    }
    for (const Change& change : commit.changes) {
      if (!change.tombstone || change.key != key_) {
        continue;
      }
      ended_ = true;
      ended_at_ = c_.world.now();
      end_ = revision;
      if (!revoking_ && c_.world.now() < until_) {
        c_.world.Violation(fmt::format("lease {:x} ended at revision {} with {} ms left", *id_,
                                       revision,
                                       (until_ - c_.world.now()) / std::chrono::milliseconds(1)));
      }
    }
  }

  const uint64_t number_;
  uint64_t next_key_ = 0;
  std::optional<int64_t> id_;
  int64_t ttl_ = 0;
  std::string key_;
  bool attached_ = false;
  bool revoking_ = false;
  MonoTime until_{0};  // The lease must not expire before this time.
  bool ended_ = false;
  MonoTime ended_at_{0};
  int64_t end_ = 0;
  std::vector<std::string> abandoned_;  // The keys of leases that the client no longer renews.
};

}  // namespace

std::unique_ptr<Client> NewLeaseClient(ClientContext context) {
  return std::make_unique<LeaseClient>(context);
}

}  // namespace mainstay::sim
