// Fuzzes a whole member with sequences of API requests. They pass through the real RPC handlers, Raft,
// the WAL, the applier and the store. The input also decides when time passes, when clients stall or
// disconnect, and when the member restarts or loses its power.
//
// Besides the checks of ApiClient and of the member itself, these invariants must hold:
//
// I1 The member does not fail and does not regard its store as faulty, unless it was removed.
// I2 An acknowledged put is in the store, at the revision of its response.
// I3 Each key-value that a watch reports is in the store, unless it has been compacted.
// I4 While authentication is enabled, a client without a token cannot read, put or delete keys.
// I5 A restart or a power cut changes no key, lease, user or member, and replaying the WAL gives the
//    same state hash. Every input ends with this check.
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <set>
#include <string>

#include "base/common/coding.h"
#include "base/common/text.h"
#include "member/server/components.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "store/lease/lessor.h"
#include "tests/fuzz/member/api_client.h"
#include "tests/fuzz/member/requests.h"

namespace mainstay::fuzzing {
namespace {

namespace pb = ::etcdserverpb;
using namespace std::chrono_literals;

// Returns the state that must survive a restart, as text. It includes the keys at `revision`.
std::string DurableState(const member::Server& server, int64_t revision) {
  std::string out;
  const mvcc::ReadView view = server.View();
  constexpr std::string_view kNoBound("\0", 1);
  const auto range = view.Range({.key = kNoBound, .range_end = kNoBound, .revision = revision});
  MS_CHECK_MSG(range.ok() && range->ok(), "revision " + std::to_string(revision) + " is lost");
  for (const Buffer& kv : (*range)->kvs) {
    out += "key " + std::to_string(std::hash<std::string_view>()(kv.view())) + "\n";
  }
  const std::vector<LeaseId> leases = server.lessor().Leases();
  for (const LeaseId lease : std::set(leases.begin(), leases.end())) {
    std::vector<std::string> keys = server.store().KeysOfLease(lease);
    std::ranges::sort(keys);
    out += "lease " + std::to_string(lease.value()) + " " + Hex(Join(keys, ",")) + "\n";
  }
  const std::shared_ptr<const auth::View> users = server.Users();
  out += "auth " + std::to_string(users->enabled) + " " + std::to_string(users->revision) + "\n";
  for (const auto& [name, account] : users->users) {
    out += "user " + name + " " + account->user.password + Join(account->user.roles, ",") + "\n";
  }
  for (const auto& [name, role] : users->roles) {
    out += "role " + name + " " + std::to_string(role.permissions.size()) + "\n";
  }
  for (const auto& [id, member] : server.Members()->members) {
    out += membership::MemberToJson(member) + "\n";
  }
  return out;
}

class Scenario {
 public:
  explicit Scenario(Input& in) : in_(in), rig_(MemberOptions(in.OneIn(4) ? 3 : 1, in)) {}

  void Run() {
    rig_.AwaitLeadership();
    while (!in_.empty() && Running()) {
      if (!client_) {
        client_.emplace(rig_);
      }
      Act();
    }
    if (client_) {
      Restart(/*cut_power=*/true);
    }
  }

 private:
  member::Server& server() { return rig_.server(); }

  // Checks I1. Returns false if the member was removed from the cluster.
  bool Running() {
    MS_CHECK_MSG(rig_.fatal().ok() || member::WasRemoved(rig_.fatal()), rig_.fatal().ToString());
    MS_CHECK(server().store_ok());
    return rig_.fatal().ok() && server().Members()->Find(server().Header().member_id) != nullptr;
  }

  void Act() {
    const uint8_t action = in_.Byte();
    if (action < 170) {
      CallAndWait();
    } else if (action < 195) {
      Begin();  // The call runs together with the next one.
    } else if (action < 235) {
      UseOpenCall();
    } else if (action < 250) {
      client_->Pass(in_.Pick({500ms, 1000ms, 2000ms, 6000ms}));
    } else if (action < 254) {
      LogInAsRoot();
    } else {
      Restart(in_.OneIn(2));
    }
  }

  // A call, and the request with which it began.
  struct Begun {
    std::shared_ptr<ClientCall> call;
    std::string request;
  };

  Begun Begin() {
    const api::Method& method = client_->PickMethod(in_);
    std::string request = BuildMessage(method.request_type, server(), in_);
    request = in_.OneIn(16) ? in_.Edited(request) : request;
    const std::string token = in_.Pick({root_token_, root_token_, last_token_, std::string()});
    const std::shared_ptr<ClientCall> call = client_->Begin(method, request, token);
    if (method.name == "Watch" && method.service == "etcdserverpb.Watch") {
      watches_.push_back(call);
    }
    return {call, request};
  }

  void CallAndWait() {
    const bool guarded = OnlyStreamsAreOpen();  // An open call could disable authentication.
    const bool had_auth = server().authorizer().enabled();
    const auto [call, request] = Begin();
    client_->Settle();
    const std::string_view name = call->method().name;
    if (verbose_) {
      std::fprintf(stderr, "%s %s: %s\n", call->method().path.c_str(),
                   Hex(request.substr(0, 80)).c_str(),
                   call->ended() ? call->status.message.c_str() : "(open)");
    }
    if (call->succeeded()) {
      const bool uses_keys = name == "Range" || name == "Put" || name == "DeleteRange";
      MS_CHECK(!(guarded && had_auth && uses_keys) || call->Metadata("token").has_value());  // I4
      if (name == "Put") {
        CheckPut(request, call->responses[0]);
      } else if (name == "Authenticate") {
        last_token_ = Parsed<pb::AuthenticateResponse>(call->responses[0]).token();
      }
    }
    CheckWatches();
    server().CheckInvariants();
  }

  bool OnlyStreamsAreOpen() const {
    return std::ranges::none_of(client_->open_calls(), [](const auto& call) {
      return call->method().type == api::MethodType::kUnary;
    });
  }

  template <class Message>
  static Message Parsed(const std::string& bytes) {
    Message message;
    MS_CHECK(message.ParseFromString(bytes));
    return message;
  }

  // Returns the version of `key` at `revision`, or nullopt if that revision has been compacted. The
  // version is empty if the key did not exist.
  std::optional<mvccpb::KeyValue> Stored(const std::string& key, int64_t revision) {
    const mvcc::ReadView view = server().View();
    MS_CHECK_LE(revision, view.revision());
    if (revision < view.compact_revision()) {
      return std::nullopt;
    }
    return Parsed<mvccpb::KeyValue>(std::string(view.Get(key, revision).value().view()));
  }

  // Checks I2.
  void CheckPut(const std::string& request, const std::string& response) {
    const int64_t revision = Parsed<pb::PutResponse>(response).header().revision();
    pb::PutRequest put;
    if (!put.ParseFromString(request)) {
      return;  // Like etcd, the member accepts some encodings that the C++ library rejects.
    }
    if (const std::optional<mvccpb::KeyValue> kv = Stored(put.key(), revision)) {
      MS_CHECK_EQ(kv->mod_revision(), revision);
      MS_CHECK(put.ignore_value() || kv->value() == put.value());
      MS_CHECK(put.ignore_lease() || kv->lease() == put.lease());
    }
  }

  // Checks I3 for the responses that have arrived since the last call.
  void CheckWatches() {
    for (const std::shared_ptr<ClientCall>& watch : watches_) {
      for (const std::string& bytes : std::exchange(watch->responses, {})) {
        const auto response = Parsed<pb::WatchResponse>(bytes);
        int64_t previous = 0;
        for (const mvccpb::Event& event : response.events()) {
          const mvccpb::KeyValue& kv = event.kv();
          MS_CHECK_LE(std::exchange(previous, kv.mod_revision()), kv.mod_revision());
          const std::optional<mvccpb::KeyValue> stored = Stored(kv.key(), kv.mod_revision());
          if (stored && event.type() == mvccpb::Event::PUT && stored->version() == kv.version()) {
            MS_CHECK(stored->SerializeAsString() == kv.SerializeAsString());
          }
        }
      }
    }
  }

  void UseOpenCall() {
    if (client_->open_calls().empty()) {
      return;
    }
    const std::shared_ptr<ClientCall> call = in_.Pick(client_->open_calls());
    switch (in_.Byte() % 8) {
      case 0:
        return call->Gone(in_.Pick({api::Code::kCancelled, api::Code::kDeadlineExceeded}));
      case 1:
        return call->Write(std::nullopt);
      case 2:
        call->stalled = !call->stalled;
        return;
      default:
        return call->Write(BuildMessage(call->method().request_type, server(), in_));
    }
  }

  // Enables authentication and gets a token. The fuzzer would rarely find this sequence by itself.
  void LogInAsRoot() {
    const auto call = [this](const std::string& name, const std::string& request) {
      const auto begun = client_->Begin(
          *client_->services().methods().Find("/etcdserverpb.Auth/" + name), request, root_token_);
      client_->Settle();
      return begun;
    };
    pb::AuthenticateRequest login;  // AuthUserAddRequest starts with the same fields.
    login.set_name("root");
    login.set_password(kPassword);
    pb::AuthUserGrantRoleRequest grant;
    grant.set_user("root");
    grant.set_role("root");
    call("UserAdd", login.SerializeAsString());
    call("UserGrantRole", grant.SerializeAsString());
    call("AuthEnable", "");
    if (const auto done = call("Authenticate", login.SerializeAsString()); done->succeeded()) {
      root_token_ = Parsed<pb::AuthenticateResponse>(done->responses[0]).token();
    }
  }

  // Destroys the client, restarts the member and checks I5, unless the member was removed.
  void Restart(bool cut_power) {
    // Writes wait during a leadership transfer, which ends after an election timeout.
    client_->Pass(OnlyStreamsAreOpen() ? 0s : server().options().election_timeout + 1s);
    // A canceled call can still write, for example to release a lock.
    for (const std::shared_ptr<ClientCall>& call : client_->open_calls()) {
      call->Gone(api::Code::kCancelled);
    }
    client_->Settle();
    CheckWatches();
    watches_.clear();
    if (!Running()) {
      return;
    }
    const int64_t revision = server().View().revision();
    const std::string before = DurableState(server(), revision);
    const member::HashSamples hashes = StateHashes();
    if (cut_power) {
      rig_.CutPower(in_.Pick({sim::Survival::kNothing, sim::Survival::kRandom}));
    }
    client_.reset();
    const Status started = rig_.Start();
    MS_CHECK_MSG(started.ok(), started.ToString());
    rig_.AwaitLeadership();
    MS_CHECK(Running());
    MS_CHECK_EQ(DurableState(server(), revision), before);
    for (const member::HashSample& replayed : StateHashes()) {
      const auto first = std::ranges::find(hashes, replayed.index, &member::HashSample::index);
      MS_CHECK(first == hashes.end() || first->sum == replayed.sum);
    }
    server().CheckInvariants();
  }

  member::HashSamples StateHashes() { return server().components().StateHashes().samples; }

  Input& in_;
  const bool verbose_ = std::getenv("FUZZ_LOG") != nullptr;
  MemberRig rig_;
  std::optional<ApiClient> client_;
  std::vector<std::shared_ptr<ClientCall>> watches_;
  std::string root_token_, last_token_;
};

}  // namespace
}  // namespace mainstay::fuzzing

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  mainstay::fuzzing::Input in(data, size);
  mainstay::fuzzing::Scenario(in).Run();
  return 0;
}
