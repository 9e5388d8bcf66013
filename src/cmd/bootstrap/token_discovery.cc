#include "cmd/bootstrap/token_discovery.h"

#include <algorithm>

#include "fmt/format.h"
#include "fmt/ranges.h"

#include "base/common/backoff.h"
#include "base/common/error_table.h"
#include "base/common/log.h"
#include "base/common/text.h"
#include "cmd/bootstrap/cluster_client.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::cmd {
namespace {

using std::chrono::seconds;

constexpr std::chrono::nanoseconds kPoll = seconds(1);
constexpr char kSizeKeyAdvice[] =
    "put the number of members into /_etcd/registry/TOKEN/_config/size of the discovery cluster";
constexpr std::string_view kEndpointAdvice =
    "--discovery-endpoints needs URLs from the discovery cluster's --listen-client-urls; with TLS, "
    "also check --discovery-cacert, --discovery-cert and --discovery-key";
constexpr std::string_view kClusterAdvice =
    "check the health of the discovery cluster, and --discovery-user and --discovery-password";

struct Registered {
  std::string key;
  std::string urls;  // The member's peer URLs, in the form "name=url,name=url".
  int64_t create_revision = 0;
};

class Discovery {
 public:
  Discovery(const DiscoveryParams& params, MemberId id, const GrpcCaller& call_grpc)
      : params_(params),
        cluster_{call_grpc, params.endpoints, params.user, params.password, params.request_timeout},
        prefix_("/_etcd/registry/" + params.token),
        own_key_(fmt::format("{}/members/{:x}", prefix_, id.value())) {}

  StatusOr<std::string> Join(const std::string& member) {
    MS_RETURN_IF_ERROR(Retry("cluster status check", [&] { return Check(); }));
    MS_RETURN_IF_ERROR(Retry("register member itself", [&] { return Register(member); }));
    MS_RETURN_IF_ERROR(Retry("cluster status check", [&] { return Check(); }));
    MS_LOG(kInfo, "waiting for peers from discovery service")
        .Unsigned("clusterSize", size_)
        .Unsigned("found-peers", members_.size());
    while (members_.size() < size_) {
      params_.sleep(kPoll);
      MS_RETURN_IF_ERROR(Retry("cluster status check", [&] { return ReadMembers(); }));
    }
    std::vector<std::string> first;
    for (size_t i = 0; i < size_; ++i) {
      first.push_back(members_[i].urls);
    }
    std::string cluster = fmt::format("{}", fmt::join(first, ","));
    MS_LOG(kInfo, "discovery joined cluster successfully").Str("cluster", cluster);
    return cluster;
  }

 private:
  // Calls `attempt` with exponential backoff until it succeeds or returns FailedPrecondition. That
  // code marks an error that a retry cannot fix, such as a full cluster.
  Status Retry(std::string_view step, const std::function<Status()>& attempt) {
    Backoff backoff(seconds(2), seconds(256));
    while (true) {
      const Status status = attempt();
      if (status.ok() || absl::IsFailedPrecondition(status)) {
        return status;
      }
      const std::chrono::nanoseconds pause = backoff.NextPause();
      MS_LOG(kWarn, "retry connecting to discovery service")
          .Str("reason", step)
          .Duration("backoff", pause)
          .Error(Message(status))
          .Str("advice", EtcdErrorOf(status) ? kClusterAdvice : kEndpointAdvice);
      params_.sleep(pause);
    }
  }

  // Reads the expected cluster size and the registered members. Fails with "cluster is full" if
  // that many other members have registered before this one.
  Status Check() {
    MS_RETURN_IF_ERROR(ReadSize());
    MS_RETURN_IF_ERROR(ReadMembers());
    const auto self = std::find_if(members_.begin(), members_.end(),
                                   [&](const Registered& m) { return m.key == own_key_; });
    const auto before = static_cast<size_t>(self - members_.begin());
    return before < size_
               ? absl::OkStatus()
               : WithCause(FailedPrecondition("discovery: cluster is full"), Cause::kDiscoveryFull);
  }

  Status ReadSize() {
    etcdserverpb::RangeRequest request;
    request.set_key(prefix_ + "/_config/size");
    etcdserverpb::RangeResponse response;
    MS_RETURN_IF_ERROR(cluster_.Call("KV/Range", request, &response));
    if (response.kvs().empty()) {
      return WithAdvice(FailedPrecondition("discovery: size key not found"), kSizeKeyAdvice);
    }
    size_ = ToInteger<size_t>(response.kvs(0).value()).value_or(0);
    if (size_ == 0) {
      return WithAdvice(FailedPrecondition("discovery: size key is bad"), kSizeKeyAdvice);
    }
    return absl::OkStatus();
  }

  Status ReadMembers() {
    etcdserverpb::RangeRequest request;
    request.set_key(prefix_ + "/members/");
    // Read all keys with the prefix ".../members/". The range ends at ".../members0", because '0'
    // follows '/' in ASCII.
    request.set_range_end(prefix_ + "/members0");
    etcdserverpb::RangeResponse response;
    MS_RETURN_IF_ERROR(cluster_.Call("KV/Range", request, &response));
    members_.clear();
    for (const mvccpb::KeyValue& kv : response.kvs()) {
      if (kv.value().find('=') == std::string::npos) {
        MS_LOG(kWarn, "invalid peer info returned from discovery service")
            .Str("memberKey", kv.key())
            .Str("memberInfo", kv.value());
        continue;
      }
      members_.push_back({kv.key(), kv.value(), kv.create_revision()});
    }
    // Sort by registration order. If too many members register, the earliest ones form the cluster.
    std::sort(members_.begin(), members_.end(), [](const Registered& a, const Registered& b) {
      return a.create_revision < b.create_revision;
    });
    return absl::OkStatus();
  }

  Status Register(const std::string& member) {
    etcdserverpb::PutRequest request;
    request.set_key(own_key_);
    request.set_value(member);
    etcdserverpb::PutResponse response;
    return cluster_.Call("KV/Put", request, &response);
  }

  const DiscoveryParams& params_;
  const ClusterClient cluster_;
  const std::string prefix_;
  const std::string own_key_;
  size_t size_ = 0;
  std::vector<Registered> members_;  // In the order in which they registered.
};

}  // namespace

StatusOr<std::string> DiscoverCluster(const DiscoveryParams& params,
                                      MemberId id,
                                      const std::string& member,
                                      const GrpcCaller& call_grpc) {
  return Discovery(params, id, call_grpc).Join(member);
}

}  // namespace mainstay::cmd
