// A simulated client that uses the store as a kube-apiserver does. It lists objects, reads pages at
// past revisions, and writes with transactions that compare the key's mod revision.

#include "fmt/format.h"

#include "tests/sim/client.h"
#include "tests/sim/requests.h"

namespace mainstay::sim {
namespace {

constexpr uint64_t kObjects = 30;
constexpr char kPrefix[] = "/registry/pods/";
constexpr char kPrefixEnd[] = "/registry/pods0";

class ObjectClient : public Client {
 public:
  using Client::Client;
  std::string_view name() const override { return "objects"; }

 protected:
  void Next() override {
    const uint64_t dice = c_.world.random().Below(100);
    if (dice < 20) {
      return List();
    }
    if (dice < 30) {
      return Page();
    }
    const std::string key = fmt::format("{}{:03}", kPrefix, c_.world.random().Below(kObjects));
    const bool deletes = dice < 45;
    // Use a slightly stale mod revision, as a watch cache might. The comparison can then fail.
    const int64_t from = c_.checker.seen() - static_cast<int64_t>(c_.world.random().Below(3));
    const History::Version known = c_.history.Find(key, from);
    Write(key, known.live() ? known.revision : 0, deletes && known.live());
  }

 private:
  void Write(const std::string& key, int64_t mod_revision, bool deletes) {
    // Some objects are large enough to be compressed.
    const uint64_t bytes_max = c_.world.random().Below(8) == 0 ? 10'000 : 1000;
    const std::string value = c_.checker.NewValue(c_.world.random().Below(bytes_max));
    c_.client_network.Write(
        node(), member::RequestKind::kTxn,
        GuardedBytes(key, mod_revision, deletes ? nullptr : &value), kClientTimeout,
        [this, key, mod_revision, deletes, value,
         seen = c_.checker.seen()](const Response& response) {
          if (response.outcome == Response::Outcome::kRefused) {
            c_.checker.Refused(value);
          }
          if (!response.ok()) {
            return Failed();
          }
          const auto& result = std::get<mvcc::TxnResult>(response.body);
          c_.checker.CheckFresh("a transaction", response, seen);
          if (result.succeeded) {
            ++c_.checker.acknowledged;
            CheckWritten(key, mod_revision, deletes ? "" : value, response.revision);
          } else {
            CheckFailedCompare(key, mod_revision, result, response.revision);
          }
          Done();
        });
  }

  void CheckWritten(const std::string& key,
                    int64_t mod_revision,
                    const std::string& value,
                    int64_t revision) {
    const History::Version before = c_.history.Find(key, revision - 1);
    const History::Version after = c_.history.Find(key, revision);
    if ((before.live() ? before.revision : 0) != mod_revision) {
      c_.world.Violation(fmt::format(
          "a transaction at revision {} succeeded although its comparison was false: {} "
          "was changed at {}, not at {}",
          revision, key, before.revision, mod_revision));
    }
    if (after.revision != revision || after.change->value != value) {
      c_.world.Violation(
          fmt::format("an acknowledged write of {} is not in its revision {}", key, revision));
    }
  }

  void CheckFailedCompare(const std::string& key,
                          int64_t mod_revision,
                          const mvcc::TxnResult& result,
                          int64_t revision) {
    const History::Version now = c_.history.Find(key, revision);
    const auto& found = std::get<mvcc::RangeResult>(result.responses.at(0).result);
    if ((now.live() ? now.revision : 0) == mod_revision) {
      c_.world.Violation(
          fmt::format("a comparison on {} failed at revision {}, but it is true", key, revision));
    }
    if (found.kvs.size() != (now.live() ? 1U : 0U) || (now.live() && !now.Matches(found.kvs[0]))) {
      c_.world.Violation(
          fmt::format("a failed transaction returns the wrong {} for revision {}", key, revision));
    }
  }

  void List() {
    const bool serializable = c_.world.Chance(30);
    const std::string request =
        RangeBytes({.key = kPrefix, .end = kPrefixEnd, .serializable = serializable});
    c_.client_network.Range(
        node(), request, kClientTimeout,
        [this, serializable, seen = c_.checker.seen()](const Response& response) {
          if (!response.ok()) {
            return Failed();
          }
          if (!serializable) {
            c_.checker.CheckFresh("a list", response, seen);
          }
          if (c_.checker.CheckKnown("a list", response)) {
            c_.checker.CheckRange(kPrefix, kPrefixEnd, response.revision, 0, response);
          }
          Done();
        });
  }

  // Reads one page at a past revision, as a client does when it continues a paginated list.
  void Page() {
    const int64_t at = c_.checker.seen() - static_cast<int64_t>(c_.world.random().Below(100));
    if (at < 2) {
      return Done();
    }
    constexpr int64_t kLimit = 5;
    const std::string request =
        RangeBytes({.key = kPrefix, .end = kPrefixEnd, .revision = at, .limit = kLimit});
    c_.client_network.Range(
        node(), request, kClientTimeout,
        [this, at, seen = c_.checker.seen()](const Response& response) {
          if (response.error == Error::kCompacted && at < c_.history.compacted()) {
            return Done();
          }
          if (!response.ok()) {
            if (response.error == Error::kFutureRev) {
              c_.world.Violation(fmt::format("member {} rejects revision {} as a future revision",
                                             response.node, at));
            }
            return Failed();
          }
          c_.checker.CheckFresh("a page", response, seen);
          c_.checker.CheckRange(kPrefix, kPrefixEnd, at, kLimit, response);
          Done();
        });
  }
};

}  // namespace

std::unique_ptr<Client> NewObjectClient(ClientContext context, Span pause_max) {
  return std::make_unique<ObjectClient>(context, pause_max);
}

}  // namespace mainstay::sim
