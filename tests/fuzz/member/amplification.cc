// Usage: amplification FIRST_SEED SEEDS [PLANTED_FAULT]
//
// Searches for requests that cost a member far more than they cost their client. Each seed builds a hostile
// state, and then sends generated requests of every method as users with few rights. The search fails if:
//
// - The heap grows by more than the calls have paid by then, plus the member's fixed budgets.
// - One step of an event loop does work that the sizes of its requests and responses do not explain.
// - One step of the applier does work that its requests were not charged for. The puts have paid for
//   deleting their keys.
//
// With the name of a planted fault, the search succeeds only if it finds something.
// The environment variable FUZZ_LOG shows the member's log and the cost of each request.
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <string>
#include <vector>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/fault_injection.h"
#include "base/common/keys.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "store/mvcc/txn_work.h"
#include "tests/fuzz/member/api_client.h"
#include "tests/fuzz/member/meter.h"
#include "tests/fuzz/member/requests.h"
#include "tests/support/request_bytes.h"

namespace mainstay::fuzzing {
namespace {

namespace pb = ::etcdserverpb;
using namespace std::chrono_literals;
using namespace std::string_literals;
using Thread = MemberRig::Thread;

constexpr int kRoundsPerSeed = 300, kDeletingRounds = 60;
// The sum of the budgets in SmallMember(), and of the buffers of RocksDB and the compressors.
constexpr int64_t kFixedMemoryBytes = 24 << 20;
// A request is copied into its Raft entry and the WAL, and is decoded on the way.
constexpr int64_t kMemoryPerRequestByte = 8;
// The bounds on work are in the units of TakeWork(). Each hostile state costs several times the fixed
// bounds if a step visits all of it.
constexpr int64_t kLoopWorkPerCall = 40'000, kApplierWorkPerCall = 100'000;
constexpr int64_t kWorkPerRequestByte = 600, kWorkPerResponseByte = 2;
constexpr int64_t kWorkPerDeletedKey = 2000, kWorkPerDeletedByte = 4;

// Keys of one kind. The prefixes and leases are among those that BuildMessage() uses.
struct KeyGroup {
  std::string prefix;
  int keys;
  size_t key_bytes, value_bytes;
  int64_t lease;
};

member::Options SmallMember(const std::string& dir) {
  member::Options options = testing::DefaultOptions();
  options.data_dir = dir;
  options.initial_cluster = {{options.name, {"http://m1:2380"}}};
  options.unsafe_no_fsync = true;
  options.bcrypt_cost = 4;
  options.simple_token_ttl = 24h;
  Budgets& b = options.budgets;
  b.value_cache_bytes = b.memtable_bytes = b.apply_step_bytes = b.reply_bytes = b.watch_log_bytes =
      1 << 20;
  b.batch_event_bytes = 256 << 10;
  b.sort_bytes = b.watch_output_bytes = 4 << 20;
  return options;
}

class Search {
 public:
  Search(uint64_t seed, const std::string& dir)
      : random_(seed), rig_(SmallMember(dir), MemberRig::Kind::kReal) {
    rig_.after_step = [this](Thread thread) {
      const int64_t work = TakeWork();
      longest_step_[thread] = std::max(longest_step_[thread], work);
    };
  }

  // Returns a description of the first amplification, or an empty string.
  std::string Run() {
    rig_.AwaitLeadership();
    BuildState();
    client_.discards = true;
    client_.on_payment = NotePayment;
    for (int round = 0; round < kRoundsPerSeed; ++round) {
      const std::string noise = Noise(4096);
      Input in(reinterpret_cast<const uint8_t*>(noise.data()), noise.size());
      // Deletes end the hostile state, so the user who may write leaves them for the last rounds.
      if (const std::string found =
              Attack(in, /*may_delete=*/round >= kRoundsPerSeed - kDeletingRounds);
          !found.empty()) {
        return fmt::format("round {}: {}", round, found);
      }
    }
    return "";
  }

 private:
  // ---- The hostile state

  std::string Noise(size_t bytes) {
    std::string out;
    while (out.size() < bytes) {
      AppendBE64(&out, random_.Next64());
    }
    return out;
  }
  const api::Method& MethodNamed(const std::string& name) {
    return *client_.services().methods().Find(name.starts_with('/') ? name
                                                                    : "/etcdserverpb." + name);
  }
  // Makes a call that must succeed, and returns its response.
  std::string Must(const std::string& method, const std::string& request) {
    const std::shared_ptr<ClientCall> call = client_.Begin(MethodNamed(method), request, "");
    client_.Settle();
    MS_CHECK_MSG(call->succeeded(), method + ": " + call->status.message);
    return call->responses.at(0);
  }

  void Store(const KeyGroup& group) {
    pb::TxnRequest txn;
    for (int i = 1; i <= group.keys; ++i) {
      pb::PutRequest& put = *txn.add_success()->mutable_request_put();
      put.set_key(group.prefix + std::to_string(i) + Noise(group.key_bytes));
      put.set_value(Noise(group.value_bytes));
      put.set_lease(group.lease);
      const auto puts = static_cast<size_t>(txn.success_size());
      if (puts == 128 || puts * (group.key_bytes + group.value_bytes) > (512 << 10) ||
          i == group.keys) {
        Must("KV/Txn", std::exchange(txn, {}).SerializeAsString());
      }
    }
  }

  // Gives `user` a new role with one permission.
  void Permit(const std::string& user, authpb::Permission::Type type, const std::string& prefix) {
    pb::AuthRoleGrantPermissionRequest permission;  // AuthRoleAddRequest has only the name.
    permission.set_name(prefix == "a" ? user : user + prefix);
    Must("Auth/RoleAdd", permission.SerializeAsString());
    permission.mutable_perm()->set_permtype(type);
    permission.mutable_perm()->set_key(prefix);
    permission.mutable_perm()->set_range_end(RangeEndOfPrefix(prefix));
    Must("Auth/RoleGrantPermission", permission.SerializeAsString());
    pb::AuthUserGrantRoleRequest grant;
    grant.set_user(user);
    grant.set_role(permission.name());
    Must("Auth/UserGrantRole", grant.SerializeAsString());
  }

  // Alice may write, Bob may read, and Carol has no role.
  void AddUsers() {
    pb::AuthenticateRequest login;  // AuthUserAddRequest starts with the same fields.
    login.set_password(kPassword);
    for (const char* user : {"root", "alice", "bob", "carol"}) {
      login.set_name(user);
      Must("Auth/UserAdd", login.SerializeAsString());
    }
    Permit("root", authpb::Permission::READ, "a");
    for (const char* prefix : {"a", "b", "/registry/"}) {
      Permit("alice", authpb::Permission::READWRITE, prefix);
      Permit("bob", authpb::Permission::READ, prefix);
    }
    for (uint64_t i = random_.Below(100); i > 0; --i) {
      Permit("alice", authpb::Permission::READWRITE, fmt::format("role/{}/", i));
    }
    Must("Auth/AuthEnable", "");
    for (const char* user : {"alice", "bob", "carol"}) {
      login.set_name(user);
      pb::AuthenticateResponse response;
      MS_CHECK(response.ParseFromString(Must("Auth/Authenticate", login.SerializeAsString())));
      tokens_[user] = response.token();
    }
  }

  void BuildState() {
    for (int64_t lease = 1; lease <= 5000; ++lease) {
      client_.Begin(MethodNamed("Lease/LeaseGrant"), GrantBytes(lease, 1'000'000), "");
    }
    client_.Settle();
    const size_t long_key = size_t{2000} << random_.Below(8);
    const KeyGroup deleted{"a/0", 20'000, 0, 0, 0};
    for (const KeyGroup& group :
         {deleted, KeyGroup{"a/1/", 20'000, 8 * random_.Below(4), 0, 1},
          KeyGroup{"b/", static_cast<int>((16 << 20) / long_key), long_key, 0, 2},
          KeyGroup{"/registry/pods/shop/a", 64, 0, 400'000, 3}, KeyGroup{"a/2/", 100, 0, 8, 0}}) {
      Store(group);
      prefixes_.push_back(group.prefix);
    }
    Must("KV/DeleteRange", DeleteBytes(deleted.prefix, RangeEndOfPrefix(deleted.prefix)));
    AddUsers();
    // Many watchers whose client does not read.
    pb::WatchRequest watch;
    watch.mutable_create_request()->set_prev_kv(true);
    Aim(*watch.mutable_create_request());
    const auto stream =
        client_.Begin(MethodNamed("Watch/Watch"), watch.SerializeAsString(), tokens_["bob"]);
    stream->stalled = stream->discards = true;
    for (uint64_t i = random_.Below(1000); i > 0; --i) {
      Aim(*watch.mutable_create_request());
      stream->Write(watch.SerializeAsString());
    }
    client_.Pass(1s);
  }

  // ---- Requests

  // Points a request at one group of keys.
  template <class Request>
  void Aim(Request& request) {
    request.set_key(prefixes_[random_.Below(prefixes_.size())]);
    request.set_range_end(RangeEndOfPrefix(request.key()));
  }
  template <class Request>
  Request Aimed(Input& in) {
    Request request;
    if (in.OneIn(2)) {
      MS_CHECK(request.ParseFromString(
          BuildMessage(Request::descriptor()->full_name(), rig_.server(), in)));
    }
    Aim(request);
    return request;
  }

  // Returns a transaction that repeats one read, as often as etcd's limits allow at the chosen depth.
  pb::TxnRequest Repeated(Input& in) {
    const auto widths = in.Pick<std::vector<int>>({{8}, {128}, {64, 1}, {60, 60}, {64, 32, 15}});
    pb::TxnRequest one, txn;
    if (in.OneIn(4)) {
      *one.add_compare() = Aimed<pb::Compare>(in);
    } else {
      *one.add_success()->mutable_request_range() = Aimed<pb::RangeRequest>(in);
    }
    if (widths.back() > 1 && widths.size() > 1 && !in.OneIn(8)) {
      // Thousands of large ranges take long, so most of these transactions list the smallest group.
      one.Clear();
      pb::RangeRequest& range = *one.add_success()->mutable_request_range();
      range.set_key(prefixes_.back());
      range.set_range_end(RangeEndOfPrefix(range.key()));
    }
    for (const int width : widths) {
      txn.Clear();
      for (int i = 0; i < width; ++i) {
        txn.MergeFrom(one);
      }
      one.Clear();
      *one.add_success()->mutable_request_txn() = txn;
    }
    return txn;
  }

  std::string RequestFor(const api::Method& method, Input& in) {
    if (in.OneIn(4)) {
      return BuildMessage(method.request_type, rig_.server(), in);
    }
    if (method.name == "Watch" && method.type == api::MethodType::kBidiStream) {
      pb::WatchRequest watch;
      *watch.mutable_create_request() = Aimed<pb::WatchCreateRequest>(in);
      watch.mutable_create_request()->set_start_revision(in.Pick({0, 1}));
      return watch.SerializeAsString();
    }
    return method.name.starts_with("Range") ? Aimed<pb::RangeRequest>(in).SerializeAsString()
           : method.name == "DeleteRange"   ? Aimed<pb::DeleteRangeRequest>(in).SerializeAsString()
           : method.name == "Txn"           ? Repeated(in).SerializeAsString()
                                            : BuildMessage(method.request_type, rig_.server(), in);
  }

  const api::Method& PickMethod(Input& in) {
    const auto& all = client_.services().methods().all();
    return in.OneIn(2) ? all[in.Byte() % all.size()]
                       : MethodNamed(in.Pick(
                             {"KV/Txn", "KV/Txn", "KV/Range", "KV/RangeStream", "KV/Put",
                              "KV/DeleteRange", "Watch/Watch", "Lease/LeaseRevoke",
                              "Lease/LeaseKeepAlive", "Lease/LeaseTimeToLive", "Lease/LeaseLeases",
                              "/v3electionpb.Election/Leader", "/v3lockpb.Lock/Lock"}));
  }

  // ---- Measuring

  // Sends one request on several calls at once. Returns a description of its amplification, if it has one.
  std::string Attack(Input& in, bool may_delete) {
    const api::Method& method = may_delete && in.OneIn(2)
                                    ? MethodNamed(in.Pick({"KV/DeleteRange", "Lease/LeaseRevoke"}))
                                    : PickMethod(in);
    const std::string request = RequestFor(method, in);
    const bool deletes = method.name == "DeleteRange" || method.name == "LeaseRevoke";
    const std::string user =
        deletes && !may_delete ? "bob"
                               : in.Pick({"alice", "alice", "alice", "bob", "carol", "anonymous"});
    const int64_t count = in.Pick({1, request.size() > 1000 ? 3 : 16});
    mvcc::TxnRequest txn;
    const int64_t charged_work = method.name == "Txn" && mvcc::DecodeTxn(request, &txn)
                                     ? mvcc::EstimateWork(rig_.server().View(), txn).bytes
                                     : 0;
    const mvcc::Usage before = rig_.server().View().UsageOfPrefix("");

    const int64_t received = Send(method, request, user, count, /*stalls=*/in.OneIn(2));

    const int64_t memory = TakePeakGrowth();
    const mvcc::Usage deleted = before - rig_.server().View().UsageOfPrefix("");
    const int64_t sent = count * std::ssize(request);
    const std::tuple<const char*, int64_t, int64_t> costs[] = {
        {"memory", memory, kFixedMemoryBytes + kMemoryPerRequestByte * sent},
        {"work on the event loop", longest_step_[Thread::kEventLoop],
         count * kLoopWorkPerCall + kWorkPerRequestByte * sent + kWorkPerResponseByte * received},
        {"work on the applier", longest_step_[Thread::kApplier],
         count * (kApplierWorkPerCall + charged_work) + kWorkPerRequestByte * sent +
             kWorkPerDeletedKey * deleted.keys + kWorkPerDeletedByte * deleted.key_bytes}};
    for (const auto& [what, used, bound] : costs) {
      const std::string text = fmt::format(
          "{} calls of {} by {} took {} of {} {}; the request has {} bytes: {}", count, method.name,
          user, used, bound, what, request.size(), Hex(request.substr(0, 60)));
      if (used > bound) {
        return text;
      }
      if (std::getenv("FUZZ_LOG") != nullptr) {
        fmt::print(stderr, "{}\n", text);
      }
    }
    return "";
  }

  // Resets the meters and makes the calls. Returns the size of the
  // responses as far as an event loop may encode them itself.
  int64_t Send(const api::Method& method,
               const std::string& request,
               const std::string& user,
               int64_t count,
               bool stalls) {
    std::vector<std::shared_ptr<ClientCall>> calls;
    longest_step_.clear();
    TakePeakGrowth();
    TakeWork();
    while (std::ssize(calls) < count) {
      calls.push_back(client_.Begin(method, request, tokens_[user]));
      calls.back()->stalled = stalls;
    }
    rig_.after_step(Thread::kEventLoop);
    client_.Settle();
    size_t received = 0;
    for (const std::shared_ptr<ClientCall>& call : calls) {
      call->Gone(api::Code::kCancelled);
      received += std::min(call->received_bytes, api::ServicesOptions().whole_response_bytes_max);
    }
    rig_.after_step(Thread::kEventLoop);
    client_.Pass(100ms);
    MS_CHECK_MSG(rig_.fatal().ok(), rig_.fatal().ToString());
    return static_cast<int64_t>(received);
  }

  SeededRandom random_;
  std::map<Thread, int64_t> longest_step_;
  std::map<std::string, std::string> tokens_;
  std::vector<std::string> prefixes_;
  MemberRig rig_;
  ApiClient client_{rig_};
};

std::string RunSeed(uint64_t seed) {
  std::string dir = std::filesystem::temp_directory_path() / "amplification-XXXXXX";
  MS_CHECK(::mkdtemp(dir.data()) != nullptr);
  std::string found = Search(seed, dir).Run();
  std::filesystem::remove_all(dir);
  return found;
}

}  // namespace
}  // namespace mainstay::fuzzing

int main(int argc, char** argv) {
  const bool planted = argc == 4;
  if ((argc != 3 && !planted) || (planted && !mainstay::Plant(argv[3]))) {
    fmt::print(stderr, "Usage: amplification FIRST_SEED SEEDS [PLANTED_FAULT]\n");
    return 2;
  }
  mainstay::fuzzing::StartMeter();
  const uint64_t first = std::stoull(argv[1]);
  for (uint64_t seed = first; seed < first + std::stoull(argv[2]); ++seed) {
    const std::string found = mainstay::fuzzing::RunSeed(seed);
    fmt::print(stderr, "seed {}: {}\n", seed, found.empty() ? "nothing found" : found);
    if (!found.empty()) {
      return planted ? 0 : 1;
    }
  }
  return planted ? 1 : 0;
}
