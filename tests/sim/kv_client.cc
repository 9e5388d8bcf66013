#include <map>
#include <string>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/check.h"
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
    const std::string value = c_.ledger.NewValue(c_.world.random().Below(200));
    c_.gate.Write(
        node(), server::RequestKind::kPut, PutBytes(key, value), kPatience,
        [this, key, value, seen = c_.ledger.seen()](const Answer& answer) {
          if (answer.fate == Answer::Fate::kRefused) {
            c_.ledger.Refused(value);
          }
          if (!answer.ok()) {
            return Failed();
          }
          ++c_.ledger.acknowledged;
          CheckMade("a put", answer, seen);
          const History::Version now = c_.history.Find(key, answer.revision);
          if (now.revision != answer.revision || now.change->value != value) {
            c_.world.Violation(fmt::format("an acknowledged put of {} is not in its revision {}",
                                           key, answer.revision));
          }
          // Somebody else who was told of it looks at once.
          c_.world.Chance(30) ? Get(AnyNode(), key, "", false) : Done();
        });
  }

  // One revision with several changes: whoever sees one of them sees all.
  void PutAll() {
    std::vector<std::pair<std::string, std::string>> puts;
    const uint64_t step = 1 + c_.world.random().Below(4);
    for (uint64_t i = c_.world.random().Below(kKeys); i < kKeys; i += step) {
      puts.emplace_back(fmt::format("/kv/{:02}", i),
                        c_.ledger.NewValue(c_.world.random().Below(500)));
    }
    const std::string request = PutAllBytes(puts);
    c_.gate.Write(
        node(), server::RequestKind::kTxn, request, kPatience,
        [this, puts = std::move(puts), seen = c_.ledger.seen()](const Answer& answer) {
          for (const auto& [key, value] : puts) {
            if (answer.fate == Answer::Fate::kRefused) {
              c_.ledger.Refused(value);
            }
          }
          if (!answer.ok()) {
            return Failed();
          }
          ++c_.ledger.acknowledged;
          CheckMade("a transaction of puts", answer, seen);
          for (const auto& [key, value] : puts) {
            const History::Version now = c_.history.Find(key, answer.revision);
            if (now.revision != answer.revision || now.change->value != value) {
              c_.world.Violation(fmt::format("revision {} does not hold all of its transaction: {}",
                                             answer.revision, key));
            }
          }
          Done();
        });
  }

  // The answer to something that changed the store.
  void CheckMade(std::string_view what, const Answer& answer, int64_t seen_then) {
    if (answer.revision <= seen_then) {
      c_.world.Violation(
          fmt::format("{} through member {} made revision {}, but {} was known before it was asked",
                      what, answer.node, answer.revision, seen_then));
    }
    c_.ledger.CheckFresh(what, answer, seen_then);
  }

  void Delete(const std::string& key, const std::string& end) {
    c_.gate.Write(
        node(), server::RequestKind::kDeleteRange, DeleteBytes(key, end), kPatience,
        [this, key, end, seen = c_.ledger.seen()](const Answer& answer) {
          if (!answer.ok()) {
            return Failed();
          }
          if (std::get<mvcc::DeleteResult>(answer.body).deleted == 0) {
            c_.ledger.CheckFresh("a delete of nothing", answer, seen);
          } else {
            CheckMade("a delete", answer, seen);
          }
          if (!c_.history.Range(key, end, answer.revision).empty()) {
            c_.world.Violation(fmt::format(
                "{} lives at revision {}, which says that it was deleted", key, answer.revision));
          }
          Done();
        });
  }

  void Get(int from, const std::string& key, const std::string& end, bool serializable) {
    const std::string request = RangeBytes({.key = key, .end = end, .serializable = serializable});
    c_.gate.Range(from, request, kPatience,
                  [this, key, end, serializable, seen = c_.ledger.seen()](const Answer& answer) {
                    if (!answer.ok()) {
                      return Failed();
                    }
                    if (serializable) {
                      CheckForward(answer);
                    } else {
                      c_.ledger.CheckFresh("a read", answer, seen);
                    }
                    if (c_.ledger.CheckKnown("a read", answer)) {
                      c_.ledger.CheckRange(key, end, answer.revision, 0, answer);
                    }
                    Done();
                  });
  }

  // What one member shows never goes back, whatever happened to it between.
  void CheckForward(const Answer& answer) {
    int64_t& last = shown_[answer.node];
    if (answer.revision < last) {
      c_.world.Violation(fmt::format("member {} went back from revision {} to {}", answer.node,
                                     last, answer.revision));
    }
    last = answer.revision;
  }
  std::map<int, int64_t> shown_;
};

class Auditor : public Client {
 public:
  using Client::Client;
  std::string_view name() const override { return "auditor"; }

 protected:
  void Next() override {
    const int64_t at = c_.ledger.seen();
    if (at < 2 || c_.history.revision() < at) {
      return Done();
    }
    Ask(0, at, {});
  }

 private:
  using Hashes = std::map<int64_t, uint32_t>;  // by what had been compacted
  void Ask(int member, int64_t at, Hashes found) {
    if (member == c_.members) {
      return Done();
    }
    c_.gate.HashKv(member, at, kPatience, [this, member, at, found](const Answer& answer) {
      Hashes all = found;
      if (answer.ok()) {
        const auto& result = std::get<server::HashKvResult>(answer.body);
        const auto [first, is_new] = all.emplace(result.compact_revision, result.hash);
        if (!is_new && first->second != result.hash) {
          c_.world.Violation(
              fmt::format("member {} has another hash of revision {} than others", member, at));
        }
      }
      Ask(member + 1, at, all);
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
    int64_t target = c_.ledger.seen() - behind;
    if (target < 2) {
      return Done();
    }
    // A delete at exactly the compacted revision is kept, unlike all before it.
    while (target < c_.ledger.seen() && !c_.history.commit(target).changes.front().tombstone) {
      ++target;
    }
    const bool physical = c_.world.Chance(30);
    c_.gate.Write(node(), server::RequestKind::kCompaction, CompactBytes(target, physical),
                  kPatience, [this](const Answer& answer) {
                    if (answer.ok() || answer.error == Error::kCompacted) {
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
