#include "tests/sim/hostile_client.h"

#include <chrono>
#include <cstdint>
#include <initializer_list>
#include <string>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/keys.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "tests/sim/requests.h"

namespace mainstay::sim {
namespace {

class FloodClient : public Client {
 public:
  FloodClient(ClientContext context, SpaceChecker& space)
      : Client(context, std::chrono::milliseconds(600)), space_(space) {
    ChooseAttack();
  }
  std::string_view name() const override { return "flood"; }

 protected:
  void Next() override {
    if (c_.world.Chance(8) ||
        (attack_ == Attack::kGrants && c_.history.leases_max() > kLeasesMax)) {
      ChooseAttack();
      return Done();
    }
    unfinished_ = attack_ == Attack::kGrants && !failed_ ? 100 : 1 + Below(16);
    failed_ = false;
    for (uint64_t i = 0; i < unfinished_; ++i) {
      auto [kind, request] = NewRequest();
      space_.Write(
          node(), kind, std::move(request),
          [this](const Response& response) {
            c_.checker.acknowledged += response.ok() ? 1 : 0;
            failed_ = failed_ || !response.ok();
            if (--unfinished_ == 0) {
              failed_ ? Failed() : Done();
            }
          },
          fmt::format("flood{}", Below(connections_)));
    }
  }

 private:
  enum class Attack : uint8_t {
    kPuts,
    kTenantPuts,
    kDecoyBranch,
    kIgnoreValue,
    kLeaseObjects,
    kNodeLeaseObjects,
    kDeletionSteps,
    kGrants,
  };
  // The leases never end, so they must fit into the smallest quota even where they have no budget.
  static constexpr int64_t kLeasesMax = 1000;

  uint64_t Below(uint64_t bound) { return c_.world.random().Below(bound); }
  uint64_t OneOf(std::initializer_list<uint64_t> choices) {
    return choices.begin()[Below(choices.size())];
  }

  // With few keys an attack creates history, and with many keys it creates live data.
  void ChooseAttack() {
    attack_ = static_cast<Attack>(Below(static_cast<uint64_t>(Attack::kGrants) + 1));
    directories_ = OneOf({1, 1, 3, 40});
    keys_ = OneOf({1, 1, 5, 1000});
    connections_ = OneOf({1, 100});
    value_bytes_ = OneOf({400, 1500, 3000, 6000});
  }

  std::string AnyKey(std::string_view prefix, std::string_view middle = "") {
    const uint64_t directory = Below(directories_);
    return fmt::format("{}{}/{}{}", prefix, directory, middle, Below(keys_));
  }

  // Returns a value that looks encrypted, and that the value log cannot compress.
  std::string NewValue() {
    std::string value = "k8s:enc:";
    while (value.size() < value_bytes_) {
      const uint64_t word = c_.world.random().Next64();
      value.append(reinterpret_cast<const char*>(&word), sizeof word);
    }
    return value;
  }

  std::pair<member::RequestKind, std::string> NewRequest() {
    const auto put = [this](const std::string& key) {
      return std::pair(member::RequestKind::kPut, PutBytes(key, NewValue()));
    };
    switch (attack_) {
      case Attack::kPuts:
        return put(AnyKey("/flood/"));
      case Attack::kTenantPuts:
        return put(AnyKey(kTenantsPrefix));
      case Attack::kDecoyBranch:
        return {member::RequestKind::kTxn, DecoyTxn()};
      case Attack::kIgnoreValue:
        return c_.world.Chance(50) ? put(fmt::format("/flood/copied/{}", Below(4)))
                                   : std::pair(member::RequestKind::kTxn, CopyingTxn());
      case Attack::kLeaseObjects:
        return put(AnyKey("/registry/leases/"));
      case Attack::kNodeLeaseObjects:
        return put(AnyKey("/clusters/", "leases/kube-node-lease/"));
      case Attack::kDeletionSteps:
        return {member::RequestKind::kPut,
                PutBytes(AnyKey("/registry/secrets/"),
                         R"({"metadata":{"deletionTimestamp":"2026-01-01T00:00:00Z"}})" +
                             std::string(value_bytes_, ' '))};
      case Attack::kGrants:
        break;
    }
    return {member::RequestKind::kLeaseGrant, GrantBytes(0, 1'000'000)};
  }

  // Returns a transaction with a nested put. The branch that does not run would free space instead.
  std::string DecoyTxn() {
    const std::string key = AnyKey(kTenantsPrefix);
    const std::string tenant = key.substr(0, key.rfind('/') + 1);
    etcdserverpb::TxnRequest txn;
    etcdserverpb::TxnRequest& nested = *txn.add_success()->mutable_request_txn();
    etcdserverpb::PutRequest& put = *nested.add_success()->mutable_request_put();
    put.set_key(key);
    put.set_value(NewValue());
    nested.add_failure()->mutable_request_put()->set_key(key);
    for (const History::Version& version :
         c_.history.Range(tenant, RangeEndOfPrefix(tenant), c_.history.revision())) {
      if (txn.failure_size() < 8) {
        txn.add_failure()->mutable_request_put()->set_key(version.change->key);
      }
    }
    return txn.SerializeAsString();
  }

  // Returns a small transaction that makes the store copy large values.
  std::string CopyingTxn() {
    etcdserverpb::TxnRequest txn;
    for (uint64_t i = Below(4); i < 4; ++i) {
      etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
      put.set_key(fmt::format("/flood/copied/{}", i));
      put.set_ignore_value(true);
    }
    return txn.SerializeAsString();
  }

  SpaceChecker& space_;
  Attack attack_ = Attack::kPuts;
  uint64_t directories_ = 0, keys_ = 0, connections_ = 0, value_bytes_ = 0;
  uint64_t unfinished_ = 0;  // The writes of the current burst that have no result yet.
  bool failed_ = false;
};

class UndeleteClient : public Client {
 public:
  UndeleteClient(ClientContext context, SpaceChecker& space)
      : Client(context, std::chrono::seconds(10)), space_(space) {}
  std::string_view name() const override { return "undelete"; }

 protected:
  Span NextPause() override {
    return secured_.empty() ? Client::NextPause() : std::chrono::milliseconds(50);
  }
  void Next() override {
    if (!secured_.empty()) {
      return Create();
    }
    if (c_.world.Chance(10)) {
      space_.Compact(node());
    }
    const std::string prefix(kFloodPrefixes[c_.world.random().Below(std::size(kFloodPrefixes))]);
    space_.Write(
        node(), member::RequestKind::kDeleteRange, DeleteBytes(prefix, RangeEndOfPrefix(prefix)),
        [this, prefix](const Response& response) {
          if (response.error == Error::kNoSpace) {
            c_.world.Violation("a delete is refused for lack of space");
          }
          if (!response.ok()) {
            return Failed();
          }
          response.revision > 1 && c_.world.Chance(60) ? Secure(prefix, response.revision - 1)
                                                       : Done();
        });
  }

 private:
  void Secure(const std::string& prefix, int64_t revision) {
    const std::string end = RangeEndOfPrefix(prefix);
    c_.client_network.Range(
        node(), RangeBytes({.key = prefix, .end = end, .revision = revision}), kClientTimeout,
        [this, prefix, end, revision](const Response& response) {
          if (!response.ok()) {
            return Failed();
          }
          c_.checker.CheckRange(prefix, end, revision, 0, response);
          for (const History::Version& version : c_.history.Range(prefix, end, revision)) {
            secured_.push_back(*version.change);
          }
          Done();
        });
  }

  // Creates the next key. After a failure, the undelete resumes with the same key.
  void Create() {
    space_.Write(node(), member::RequestKind::kTxn,
                 GuardedBytes(secured_.back().key, 0, &secured_.back().value),
                 [this](const Response& response) {
                   if (!response.ok()) {
                     return Failed();
                   }
                   if (!c_.history.Find(secured_.back().key, response.revision).live()) {
                     c_.world.Violation(secured_.back().key + " is missing after its undelete");
                   }
                   ++space_.counts.undeleted_keys;
                   secured_.pop_back();
                   Done();
                 });
  }

  SpaceChecker& space_;
  std::vector<Change> secured_;  // The keys that the current undelete has yet to create.
};

}  // namespace

std::unique_ptr<Client> NewFloodClient(ClientContext context, SpaceChecker& space) {
  return std::make_unique<FloodClient>(context, space);
}

std::unique_ptr<Client> NewUndeleteClient(ClientContext context, SpaceChecker& space) {
  return std::make_unique<UndeleteClient>(context, space);
}

}  // namespace mainstay::sim
