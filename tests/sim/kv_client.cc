// Implements three simulated clients. KvClient puts, deletes and reads keys, Auditor compares the
// members' hashes, and Compactor compacts the store.
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "tests/sim/client.h"
#include "tests/sim/requests.h"

namespace mainstay::sim {
namespace {

constexpr uint64_t kKeys = 12;

class KvClient : public Client {
 public:
  using Client::Client;
  std::string_view name() const override { return "kv"; }

 protected:
  void Next() override {
    const std::string key = fmt::format("/kv/{:02}", c_.world.random().Below(kKeys));
    const uint64_t dice = c_.world.random().Below(100);
    if (dice < 40) {
      Put(key);
    } else if (dice < 48) {
      PutAll();
    } else if (dice < 55) {
      Delete(key, dice < 50 ? "/kv/99" : "");
    } else if (dice < 80) {
      Get(node(), key, "", dice < 65);
    } else {
      Get(node(), "/kv/", "/kv0", dice < 88);
    }
  }

 private:
  void Put(const std::string& key) {
    const std::string value = c_.checker.NewValue(c_.world.random().Below(200));
    c_.client_network.Write(
        node(), member::RequestKind::kPut, PutBytes(key, value), kClientTimeout,
        [this, key, value, seen = c_.checker.seen()](const Response& response) {
          if (response.outcome == Response::Outcome::kRefused) {
            c_.checker.Refused(value);
          }
          if (!response.ok()) {
            return Failed();
          }
          ++c_.checker.acknowledged;
          CheckNewRevision("a put", response, seen);
          const History::Version now = c_.history.Find(key, response.revision);
          if (now.revision != response.revision || now.change->value != value) {
            c_.world.Violation(fmt::format("an acknowledged put of {} is not in its revision {}",
                                           key, response.revision));
          }
          // Sometimes read the key at once through a random member, which must see the write.
          c_.world.Chance(30) ? Get(AnyNode(), key, "", false) : Done();
        });
  }

  // Puts several keys in one transaction and checks that they all land in the same revision.
  void PutAll() {
    std::vector<std::pair<std::string, std::string>> puts;
    const uint64_t step = 1 + c_.world.random().Below(4);
    for (uint64_t i = c_.world.random().Below(kKeys); i < kKeys; i += step) {
      puts.emplace_back(fmt::format("/kv/{:02}", i),
                        c_.checker.NewValue(c_.world.random().Below(500)));
    }
    const std::string request = PutAllBytes(puts);
    c_.client_network.Write(
        node(), member::RequestKind::kTxn, request, kClientTimeout,
        [this, puts = std::move(puts), seen = c_.checker.seen()](const Response& response) {
          for (const auto& [key, value] : puts) {
            if (response.outcome == Response::Outcome::kRefused) {
              c_.checker.Refused(value);
            }
          }
          if (!response.ok()) {
            return Failed();
          }
          ++c_.checker.acknowledged;
          CheckNewRevision("a transaction of puts", response, seen);
          for (const auto& [key, value] : puts) {
            const History::Version now = c_.history.Find(key, response.revision);
            if (now.revision != response.revision || now.change->value != value) {
              c_.world.Violation(fmt::format("revision {} does not hold all of its transaction: {}",
                                             response.revision, key));
            }
          }
          Done();
        });
  }

  // Checks that a write's revision is newer than every revision seen before the request was sent.
  void CheckNewRevision(std::string_view what, const Response& response, int64_t seen_before) {
    if (response.revision <= seen_before) {
      c_.world.Violation(
          fmt::format("{} through member {} made revision {}, but {} was seen before the request",
                      what, response.node, response.revision, seen_before));
    }
    c_.checker.CheckFresh(what, response, seen_before);
  }

  void Delete(const std::string& key, const std::string& end) {
    c_.client_network.Write(
        node(), member::RequestKind::kDeleteRange, DeleteBytes(key, end), kClientTimeout,
        [this, key, end, seen = c_.checker.seen()](const Response& response) {
          if (!response.ok()) {
            return Failed();
          }
          if (std::get<mvcc::DeleteResult>(response.body).deleted == 0) {
            c_.checker.CheckFresh("a delete that matched no key", response, seen);
          } else {
            CheckNewRevision("a delete", response, seen);
          }
          if (!c_.history.Range(key, end, response.revision).empty()) {
            c_.world.Violation(fmt::format("{} still exists at revision {}, after its delete", key,
                                           response.revision));
          }
          Done();
        });
  }

  void Get(int from, const std::string& key, const std::string& end, bool serializable) {
    const std::string request = RangeBytes({.key = key, .end = end, .serializable = serializable});
    c_.client_network.Range(
        from, request, kClientTimeout,
        [this, key, end, serializable, seen = c_.checker.seen()](const Response& response) {
          if (!response.ok()) {
            return Failed();
          }
          if (serializable) {
            CheckMonotonic(response);
          } else {
            c_.checker.CheckFresh("a read", response, seen);
          }
          if (c_.checker.CheckKnown("a read", response)) {
            c_.checker.CheckRange(key, end, response.revision, 0, response);
          }
          Done();
        });
  }

  // Checks that the revision of one member's serializable reads never decreases, even across
  // restarts.
  void CheckMonotonic(const Response& response) {
    int64_t& last = shown_[response.node];
    if (response.revision < last) {
      c_.world.Violation(fmt::format("member {} went back from revision {} to {}", response.node,
                                     last, response.revision));
    }
    last = response.revision;
  }
  std::map<int, int64_t> shown_;
};

class Auditor : public Client {
 public:
  using Client::Client;
  std::string_view name() const override { return "auditor"; }

 protected:
  void Next() override {
    const int64_t at = c_.checker.seen();
    if (at < 2 || c_.history.revision() < at) {
      return Done();
    }
    RequestHash(0, at, {});
  }

 private:
  // The HashKV results so far, by compact revision. Two hashes are comparable only if their compact
  // revisions are equal.
  using Hashes = std::map<int64_t, uint32_t>;
  void RequestHash(int member, int64_t at, Hashes found) {
    if (member == c_.members) {
      return Done();
    }
    c_.client_network.HashKv(
        member, at, kClientTimeout, [this, member, at, found](const Response& response) {
          Hashes all = found;
          if (response.ok()) {
            const auto& result = std::get<member::HashKvResult>(response.body);
            const auto [first, is_new] = all.emplace(result.compact_revision, result.hash);
            if (!is_new && first->second != result.hash) {
              c_.world.Violation(fmt::format(
                  "member {} differs from the others in the hash of revision {}", member, at));
            }
          }
          RequestHash(member + 1, at, all);
        });
  }
};

class Compactor : public Client {
 public:
  using Client::Client;
  std::string_view name() const override { return "compactor"; }

 protected:
  void Next() override {
    const int64_t behind = static_cast<int64_t>(c_.world.random().Below(200));
    int64_t target = c_.checker.seen() - behind;
    if (target < 2) {
      return Done();
    }
    // Prefer to compact at a delete. This is an edge case: a delete at exactly the compacted
    // revision must be kept, while earlier deletes are removed.
    while (target < c_.checker.seen() && !c_.history.commit(target).changes.front().tombstone) {
      ++target;
    }
    const bool physical = c_.world.Chance(30);
    c_.client_network.Write(node(), member::RequestKind::kCompaction,
                            CompactBytes(target, physical), kClientTimeout,
                            [this](const Response& response) {
                              if (response.ok() || response.error == Error::kCompacted) {
                                Done();
                              } else {
                                Failed();
                              }
                            });
  }
};

}  // namespace

std::unique_ptr<Client> NewKvClient(ClientContext context, Span pause_max) {
  return std::make_unique<KvClient>(context, pause_max);
}

std::unique_ptr<Client> NewAuditor(ClientContext context, Span pause_max) {
  return std::make_unique<Auditor>(context, pause_max);
}

std::unique_ptr<Client> NewCompactor(ClientContext context, Span pause_max) {
  return std::make_unique<Compactor>(context, pause_max);
}

}  // namespace mainstay::sim
