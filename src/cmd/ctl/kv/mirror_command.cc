// Implements `make-mirror`, which copies the keys under a prefix to another cluster and then keeps
// copying their changes.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "base/common/parallel.h"
#include "base/common/status.h"
#include "client/admin_client.h"
#include "cmd/ctl/commands.h"
#include "cmd/session/session.h"
#include "proto/mainstay/history.pb.h"

namespace mainstay::cmd {
namespace {

constexpr int64_t kMirrorPageKeys = 1000;
constexpr size_t kMirrorPutsInFlight = 32;
constexpr std::chrono::seconds kMirrorReportInterval(30);
constexpr int64_t kMirrorProbeSeconds = 60;

class PrefixMirror {
 public:
  PrefixMirror(const FlagSet& flags, client::Client& source, client::Client& destination)
      : source_(source),
        destination_(destination),
        prefix_(flags.String("prefix")),
        new_prefix_(flags.Bool("no-dest-prefix") || !flags.String("dest-prefix").empty()
                        ? flags.String("dest-prefix")
                        : prefix_),
        txn_ops_max_(flags.Uint("max-txn-ops")) {}

  // Returns true if the copies are certain to land among the source's own keys. They would
  // overwrite those keys, and be copied again without end.
  bool FeedsItself(const Session& session) const {
    // This fails for etcd, without the root role, and through a proxy that renames the keys.
    const auto lineage = [&session](const client::Client& of) {
      KeyHistoryRequest request;
      request.set_key("/");
      request.set_limit(1);
      const auto response =
          client::AdminClient(of).Call<KeyHistoryResponse>(request, session.Timed());
      return response.ok() ? response->history_id() : 0;
    };
    const uint64_t own = new_prefix_.starts_with(prefix_) ? lineage(source_) : 0;
    if (own == 0 || own != lineage(destination_)) {
      return false;
    }
    // A copy of a cluster has the same lineage, but does not see a new lease.
    const auto lease = destination_.LeaseGrant(kMirrorProbeSeconds, 0, session.Timed());
    if (!lease.ok()) {
      return false;
    }
    return source_.LeaseRevoke(lease->id(), session.Timed()).ok();
  }

  // Copies the existing keys and then follows their changes. It returns only on an error. As in
  // etcdctl, a `revision` greater than 1 skips the initial copy and starts watching at that
  // revision.
  Status Run(int64_t revision) {
    if (revision <= 1) {
      MS_ASSIGN_OR_RETURN(const int64_t copied, CopyKeys());
      revision = copied + 1;
    }
    const std::unique_ptr<client::Watch> watch = source_.StartWatch(
        {.key = first_key(), .range_end = client::PrefixEnd(prefix_), .start_revision = revision});
    while (true) {
      const std::optional<client::WatchResult> result = watch->Next(std::chrono::seconds(1));
      if (result && result->canceled && !result->status.ok()) {
        return result->status;
      }
      if (result) {
        MS_RETURN_IF_ERROR(CopyEvents(*result));
      } else if (watch->done()) {
        return Unavailable("etcdclient: the source ended the watch");
      }
      CountCopied(0);
    }
  }

 private:
  std::string first_key() const { return prefix_.empty() ? std::string(1, '\0') : prefix_; }
  std::string NewKey(const std::string& key) const {
    return new_prefix_ + key.substr(std::min(prefix_.size(), key.size()));
  }

  // Copies the existing keys page by page, reading all pages at the same revision. Returns that
  // revision.
  StatusOr<int64_t> CopyKeys() {
    pb::RangeRequest request;
    request.set_key(first_key());
    request.set_range_end(client::PrefixEnd(prefix_));
    request.set_limit(kMirrorPageKeys);
    while (true) {
      MS_ASSIGN_OR_RETURN(const pb::RangeResponse page, source_.Range(request));
      if (request.revision() == 0) {
        request.set_revision(page.header().revision());
      }
      MS_RETURN_IF_ERROR(CopyPage(page));
      if (!page.more() || page.kvs().empty()) {
        return request.revision();
      }
      request.set_key(page.kvs().rbegin()->key() + '\0');
    }
  }

  // Writes each key with a put of its own, as etcdctl does. Several puts are in flight, so that the
  // destination commits them together. Returns the first error.
  Status CopyPage(const pb::RangeResponse& page) {
    std::mutex mu;  // Guards the next two variables and CountCopied().
    Status failure;
    int next = 0;
    RunOnThreads(std::min(kMirrorPutsInFlight, static_cast<size_t>(page.kvs_size())), [&] {
      for (std::unique_lock lock(mu); failure.ok() && next < page.kvs_size();) {
        const mvccpb::KeyValue& kv = page.kvs(next++);
        lock.unlock();
        const Status written = destination_.Put(NewKey(kv.key()), kv.value());
        lock.lock();
        failure.Update(written);
        CountCopied(written.ok() ? 1 : 0);
      }
    });
    return failure;
  }

  // Writes the events to the destination, using one transaction for each source revision. A
  // revision with more than --max-txn-ops events is split into several transactions.
  Status CopyEvents(const client::WatchResult& result) {
    pb::TxnRequest txn;
    for (auto event = result.events.begin(); event != result.events.end(); ++event) {
      pb::RequestOp& op = *txn.add_success();
      if (event->type() == mvccpb::Event::DELETE) {
        op.mutable_request_delete_range()->set_key(NewKey(event->kv().key()));
      } else {
        op.mutable_request_put()->set_key(NewKey(event->kv().key()));
        op.mutable_request_put()->set_value(event->kv().value());
      }
      const auto next = event + 1;
      if (next == result.events.end() || next->kv().mod_revision() != event->kv().mod_revision() ||
          static_cast<uint64_t>(txn.success_size()) == txn_ops_max_) {
        MS_RETURN_IF_ERROR(destination_.Txn(txn).status());
        CountCopied(txn.success_size());
        txn.Clear();
      }
    }
    return absl::OkStatus();
  }

  // Adds `count` to the number of copied changes, and prints the total every 30 seconds.
  void CountCopied(int count) {
    copied_ += count;
    if (const auto now = std::chrono::steady_clock::now();
        now - reported_ >= kMirrorReportInterval) {
      reported_ = now;
      Out(fmt::format("{}\n", copied_));
    }
  }

  client::Client& source_;
  client::Client& destination_;
  const std::string prefix_, new_prefix_;
  const uint64_t txn_ops_max_;
  int64_t copied_ = 0;
  std::chrono::steady_clock::time_point reported_ = std::chrono::steady_clock::now();
};

int RunMakeMirror(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "make-mirror takes one destination argument");
  }
  if (in.flags.Bool("no-dest-prefix") && !in.flags.String("dest-prefix").empty()) {
    return Fail(
        kExitBadArguments,
        "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one");
  }
  ConnectedSession source;
  MS_RETURN_IF_FAILED(source.Open(in));
  std::unique_ptr<client::Client> destination;
  MS_RETURN_IF_FAILED(source.session.ConnectDestination(in.flags, in.args[0], destination));
  PrefixMirror mirror(in.flags, *source.client, *destination);
  if (mirror.FeedsItself(source.session)) {
    return Fail(kExitBadArguments,
                "the destination is the source cluster, so the mirror would overwrite its own "
                "source; choose a --dest-prefix outside --prefix");
  }
  return Fail(kExitError, ErrorText(mirror.Run(in.flags.Int("rev"))));
}

}  // namespace

Command MakeMirrorCommand() {
  using enum FlagType;
  return {
      .name = "make-mirror",
      .arguments = "[options] <destination>",
      .summary = "Copies keys to another cluster and keeps them up to date",
      .description =
          "Copies keys to the cluster at the endpoint <destination>, and then keeps copying\n"
          "their changes until interrupted. Leases are not copied. Every 30 seconds, the\n"
          "command prints the number of changes copied so far.",
      .group = "Utility commands",
      .flags = {{"prefix", 0, kString, "", "copy only keys that start with this prefix"},
                {"rev", 0, kInt, "0",
                 "skip the initial copy, and copy only the changes from this revision on (must be "
                 "above 1)"},
                {"max-txn-ops", 0, kUint, "128",
                 "maximum number of changes to write in one transaction"},
                {"dest-prefix", 0, kString, "", "prefix that replaces --prefix at the destination"},
                {"no-dest-prefix", 0, kBool, "false",
                 "remove --prefix from the keys at the destination"},
                {"dest-cert", 0, kString, "",
                 "file with the client certificate for the destination"},
                {"dest-key", 0, kString, "", "file with the private key for --dest-cert"},
                {"dest-cacert", 0, kString, "",
                 "file with the CA certificates that verify the destination"},
                {"dest-insecure-transport", 0, kBool, "true",
                 "connect to the destination without TLS, unless an https:// endpoint or a TLS "
                 "flag selects it"},
                {"dest-user", 0, kString, "",
                 "user for the destination, in the form name[:password]; prompts if no password is "
                 "given"},
                {"dest-password", 0, kString, "",
                 "password for --dest-user, which must then contain only the user name"}},
      .run = RunMakeMirror};
}

}  // namespace mainstay::cmd
