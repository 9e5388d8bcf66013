// A client that holds a lease with a key on it, keeps it alive for a while, then forgets it.
//
// Checks  The lease ends no earlier than its TTL after the last renewal that was answered, whoever
// leads
//         meanwhile; and when nobody renews it any more it does end, and takes its key along.
#include <memory>
#include <utility>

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
        c_.world.Violation(
            fmt::format("{} is still there although its lease is not kept alive any more", key));
      }
    }
  }

 protected:
  // Leases want to be kept alive at night too.
  Span NextPause() override {
    // At times a renewal comes about when the end does.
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
    c_.client_network.Write(node(), server::RequestKind::kLeaseGrant, GrantBytes(id, ttl), kClientTimeout,
                  [this, id, sent = c_.world.now()](const Response& response) {
                    if (!response.ok()) {
                      return Failed();
                    }
                    id_ = id;
                    ttl_ = std::get<server::LeaseGrantResult>(response.body).ttl_s;
                    key_ = fmt::format("/lease/{:x}/{}", number_, next_key_++);
                    ended_ = false;
                    attached_ = false;
                    OnRenewed(sent);
                    Done();
                  });
  }

  // A renewal that was sent then has been answered with success. The member counts by its own
  // clock.
  void OnRenewed(MonoTime sent) {
    const Span ttl = std::chrono::seconds(ttl_);
    until_ = std::max(until_, sent + ttl - ttl * c_.clock_error_ppm / 1'000'000);
    if (ended_ && ended_at_ < until_) {
      c_.world.Violation(
          fmt::format("lease {:x} was renewed although it had ended at revision {}", *id_, end_));
    }
  }

  // The member says that there is no such lease.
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
    c_.client_network.Write(
        node(), server::RequestKind::kPut, PutBytes(key_, c_.checker.NewValue(20), *id_), kClientTimeout,
        [this](const Response& response) {
          if (response.outcome == Response::Outcome::kResponded && response.error == Error::kLeaseNotFound) {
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
    c_.client_network.KeepAlive(node(), LeaseId(*id_), kClientTimeout,
                      [this, sent = c_.world.now()](const Response& response) {
                        if (!response.ok()) {
                          return Failed();
                        }
                        if (std::get<server::LeaseRenewResult>(response.body).ttl_s == 0) {
                          return OnLeaseNotFound("a renewal");
                        }
                        OnRenewed(sent);
                        Done();
                      });
  }

  void Revoke() {
    revoking_ = true;
    c_.client_network.Write(node(), server::RequestKind::kLeaseRevoke, RevokeBytes(*id_), kClientTimeout,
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
  MonoTime until_{0};  // the lease was promised to live so long
  bool ended_ = false;
  MonoTime ended_at_{0};
  int64_t end_ = 0;
  std::vector<std::string> abandoned_;  // keys whose lease nobody renews
};

}  // namespace

std::unique_ptr<Client> NewLeaseClient(ClientContext context) {
  return std::make_unique<LeaseClient>(context);
}

}  // namespace mainstay::sim
