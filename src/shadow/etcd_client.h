// The shadow's client of etcd. An Endpoint is one connection to one member, and EtcdClient chooses
// among the URLs. These are the only calls that a shadow makes, and none of them changes data.
//
// Invariants  I1 Every call has a deadline that etcd learns, so a shadow that freezes or loses its
//                host holds nothing in etcd for long. SnapshotSource::Download() has the exception.
//             I2 A URL from the member list may lead to another cluster from here. Choose() uses one
//                only to avoid a damaged member, and only while it has the caller's history.
// Threads     EtcdClient is thread-safe. An Endpoint is used by one thread. All calls block.
// Errors      An error names the call and the URL, and has advice where its cause is a common one.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/common/work_control.h"
#include "net/client/grpc_channel.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "shadow/rules.h"
#include "shadow/settings.h"

namespace mainstay::shadow {

// Returns true if `error` will not pass until the operator changes the flags or the permissions.
bool IsRefusal(const Status& error);

class EtcdClient;

class Endpoint {
 public:
  Endpoint(EtcdClient& client, std::string url, std::unique_ptr<net::GrpcChannel> channel);

  const std::string& url() const { return url_; }
  // Returns the result of the last successful Observe().
  const Observation& observation() const { return observation_; }
  // Returns true if a comparison has shown that other URLs are safer, unless Choose() has tried them.
  bool HasBetterAlternative() const;
  // Opens another connection to the same URL, and observes its member.
  StatusOr<std::unique_ptr<Endpoint>> ConnectAgain() const;

  // Reads the revision and the member's status. Fails if the member has no quorum, and with a
  // refusal if it is no etcd that a shadow can follow.
  Status Observe();
  // Returns the revision of a linearizable read.
  StatusOr<int64_t> ReadRevision();
  StatusOr<etcdserverpb::RangeResponse> ReadRange(const etcdserverpb::RangeRequest& request);
  StatusOr<etcdserverpb::StatusResponse> ReadStatus();
  // Returns the member's quota in bytes. etcd 3.5 shows it only in its metrics, so the result is 0 if
  // the URL does not serve them.
  int64_t ReadQuota() const;
  StatusOr<etcdserverpb::MemberListResponse> ReadMembers();
  // Returns the revision at which the member is compacted, or `known` if that is no later.
  // REQUIRES: `known` is not above the member's revision.
  StatusOr<int64_t> ReadCompaction(int64_t known);
  // Returns the TTL in seconds with which `lease` was granted, or nullopt if it is gone.
  StatusOr<std::optional<int64_t>> ReadGrantedTtl(int64_t lease);
  // Like ReadGrantedTtl(), but with overlapping calls. It stops at the first failure, and omits the
  // remaining leases, for which ReadGrantedTtl() then logs in again or returns the error.
  std::map<int64_t, std::optional<int64_t>> ReadGrantedTtls(const std::set<int64_t>& leases);
  StatusOr<etcdserverpb::AuthStatusResponse> ReadAuthStatus();
  // Returns the member's hash at `revision`, or at its current revision for 0.
  StatusOr<etcdserverpb::HashKVResponse> ReadHash(int64_t revision,
                                                  std::chrono::nanoseconds timeout);

  // Starts a watch of all keys from `revision` on. Its stream has WatchResponse messages.
  std::unique_ptr<net::GrpcStream> StartWatch(int64_t revision, std::chrono::nanoseconds timeout);
  // Starts a snapshot. Its stream has SnapshotResponse messages.
  std::unique_ptr<net::GrpcStream> StartSnapshot(std::chrono::nanoseconds timeout);
  // Stores the next message of `stream` in `response` and returns true. Returns false if none has
  // arrived within `wait`, or if the stream has ended. `method` names the call in an error.
  StatusOr<bool> Receive(std::string_view method,
                         net::GrpcStream& stream,
                         std::chrono::nanoseconds wait,
                         google::protobuf::MessageLite* response);

 private:
  friend class EtcdClient;
  net::GrpcRequest RequestFor(std::string_view method,
                              const google::protobuf::MessageLite& request,
                              std::chrono::nanoseconds timeout) const;
  // Makes a call, and repeats it once after a new login if its token may be outdated.
  Status Call(std::string_view method,
              const google::protobuf::MessageLite& request,
              google::protobuf::MessageLite* response,
              std::chrono::nanoseconds timeout);
  Status CallOnce(const net::GrpcRequest& request, google::protobuf::MessageLite* response);
  Status LogIn();
  Status Explain(std::string_view method, const Status& error) const;

  EtcdClient& client_;
  const std::string url_;
  const std::unique_ptr<net::GrpcChannel> channel_;
  Observation observation_;
  std::optional<uint64_t> last_index_;  // The applied index in the member's last status.
  bool is_last_resort_ = false;
};

class EtcdClient {
 public:
  // Says whether an endpoint has the history that the caller wants.
  using Filter = std::function<bool(const Observation&)>;

  // `control` cancels the calls. REQUIRES: `settings` has a URL.
  EtcdClient(Settings settings, WorkControl control);

  // Connects to `url`, and observes its member.
  StatusOr<std::unique_ptr<Endpoint>> Connect(const std::string& url);
  // Returns a member that has a quorum, and has been observed. It prefers one that passes `is_own`,
  // among those a sound one, and then a follower, whose load does not delay all writes. If no URL
  // works, returns all their errors, which are a refusal only if each of them is.
  StatusOr<std::unique_ptr<Endpoint>> Choose(const Filter& is_own);
  // Makes the next Choose() try the last chosen URL last, and log in anew.
  void AvoidLast();
  // Records that a majority has outvoted the members `damaged`, and can be reached at `sound_urls`.
  // Without a damaged member, all URLs count as sound.
  void SetDamaged(std::set<uint64_t> damaged, std::vector<std::string> sound_urls);
  std::set<uint64_t> damaged() const;
  bool IsSound(const std::string& url) const;
  // Returns the operator's URLs.
  const std::vector<std::string>& urls() const { return settings_.urls; }

 private:
  friend class Endpoint;
  // Returns nullopt if there was no login yet, and an empty token if etcd needs none.
  std::optional<std::string> token() const;
  void set_token(std::optional<std::string> token);
  net::ClientTlsOptions tls() const;

  const Settings settings_;
  const WorkControl control_;
  mutable Mutex mu_;
  // All connections share the token, because a login costs etcd a password hash and a Raft entry.
  std::optional<std::string> token_ ABSL_GUARDED_BY(mu_);
  size_t first_ ABSL_GUARDED_BY(mu_) = 0;  // The number of the URL to try first.
  std::set<uint64_t> damaged_ ABSL_GUARDED_BY(mu_);
  std::vector<std::string> sound_urls_ ABSL_GUARDED_BY(mu_);  // Empty if all are sound.
};

}  // namespace mainstay::shadow
