#include "shadow/etcd_client.h"

#include <algorithm>
#include <charconv>
#include <deque>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/error_table.h"
#include "base/common/log.h"
#include "base/common/semver.h"
#include "base/common/text.h"
#include "base/common/url.h"
#include "member/transport/network.h"

namespace mainstay::shadow {
namespace {

namespace pb = etcdserverpb;

// Shorter than a call, so that an unreachable host fails with its cause.
constexpr std::chrono::seconds kConnectTimeout{2};
constexpr std::chrono::seconds kCallTimeout{5};
// etcd can split a larger response into fragments, but its work for that grows with the square of
// their events. A snapshot is then cheaper.
constexpr size_t kWatchResponseBytesMax = 128 << 20;
// With these, one round trip serves a burst of new leases. Its requests take a few kilobytes.
constexpr size_t kOverlappingCallsMax = 256;
constexpr std::string_view kTimeToLive = "Lease/LeaseTimeToLive";
// The lowest key. A range from it up to the same byte has all keys.
constexpr std::string_view kLowestKey("\0", 1);

pb::RangeRequest CountOfOneKey() {
  pb::RangeRequest request;
  request.set_key(std::string(kLowestKey));
  request.set_count_only(true);
  return request;
}

pb::LeaseTimeToLiveRequest TimeToLiveOf(int64_t lease) {
  pb::LeaseTimeToLiveRequest request;
  request.set_id(lease);
  return request;
}

std::optional<int64_t> GrantedTtlIn(const pb::LeaseTimeToLiveResponse& response) {
  return response.grantedttl() > 0 ? std::optional(response.grantedttl()) : std::nullopt;
}

// The status lists the cluster's alarms. Unlike the call Alarm, it costs no Raft entry.
std::string CorruptAlarmIn(const pb::StatusResponse& status) {
  const auto alarm = std::ranges::find_if(status.errors(), [](const std::string& error) {
    return error.find("alarm:CORRUPT") != std::string::npos;
  });
  return alarm != status.errors().end() ? *alarm : "";
}

bool CompactsDeletions(const pb::StatusResponse& status) {
  constexpr std::string_view kRelease = "3.5.";
  constexpr int kFixedIn = 16;
  const std::string_view version = status.version();
  // A suffix such as "-rc.1" has no number, and counts as old.
  return version.starts_with(kRelease) &&
         ToInteger<int>(version.substr(kRelease.size())).value_or(0) < kFixedIn;
}

// Like EtcdErrorOf(). The maintenance calls of etcd 3.5 give their auth errors another prefix.
std::optional<Error> AuthErrorOf(const Status& error) {
  constexpr std::string_view kPrefix = "auth: ";
  const std::string_view text = Message(error);
  return text.starts_with(kPrefix)
             ? ErrorFromText(fmt::format("etcdserver: {}", text.substr(kPrefix.size())))
             : EtcdErrorOf(error);
}

bool IsLoginError(const Status& error) {
  const std::optional<Error> code = AuthErrorOf(error);
  return code == Error::kInvalidAuthToken || code == Error::kAuthOldRevision ||
         code == Error::kUserEmpty || code == Error::kPermissionDenied;
}

// The next step after an error.
struct Remedy {
  std::string_view advice{};
  bool is_refusal = false;
};

// `has_worked` says that the connection has carried a response before.
Remedy RemedyFor(const Status& error, bool uses_tls, bool has_worked) {
  if (EtcdErrorOf(error) == Error::kAuthFailed) {
    return {"correct --user and its password", true};
  }
  if (AuthErrorOf(error) == Error::kUserEmpty || AuthErrorOf(error) == Error::kPermissionDenied) {
    return {"give the shadow a --user or a certificate that has etcd's root role", true};
  }
  if (EtcdErrorOf(error) == Error::kCompacted) {
    return {"the shadow tries again; if this lasts, compact etcd less often"};
  }
  // TLS failures have no codes. A wrong guess only ends or repeats a first start that has failed.
  const auto says = [&error](std::string_view text) {
    return Message(error).find(text) != std::string_view::npos;
  };
  if (says("certificate is valid for")) {
    return {"in --shadow, use a name or address that etcd's certificate lists", true};
  }
  if (says("unknown authority")) {
    return {"name the CA of etcd's certificate with --cacert or --certs-dir", true};
  }
  if (says("remote error: tls")) {
    return {"name a client certificate that etcd accepts, with --cert and --key or --certs-dir",
            true};
  }
  if (says("does not look like a TLS handshake") || says("tls: EOF")) {
    return {"if etcd does not use TLS, write http:// in --shadow"};
  }
  if (says(net::kNoGrpcResponse) && !has_worked) {
    return {uses_tls ? "--shadow needs a URL from etcd's --listen-client-urls, and a client "
                       "certificate that etcd accepts"
                     : "--shadow needs a URL from etcd's --listen-client-urls, with https:// if "
                       "etcd uses TLS"};
  }
  return {"check that etcd runs at this URL and has a quorum"};
}

// Returns the version of the data that `status` describes, or a refusal.
StatusOr<std::string> FollowableVersion(const pb::StatusResponse& status) {
  // kine serves only the requests that Kubernetes makes. Its revisions have holes, it has neither
  // snapshots nor hashes, and it reports the version of an etcd that it imitates.
  if (status.header().cluster_id() == 0) {
    return FailedPrecondition(
        "this store has no cluster ID, so it only imitates etcd, as kine does");
  }
  // During an upgrade, the data keeps the older version. etcd 3.5 reports only its own.
  const std::optional<Version> version = ParseServerVersion(
      status.storageversion().empty() ? status.version() : status.storageversion());
  if (version < Version{3, 5}) {
    return FailedPrecondition("etcd " + status.version() + " is too old");
  }
  return std::min(version, ParseServerVersion(kEtcdVersion))->Full();
}

}  // namespace

bool IsRefusal(const Status& error) {
  return absl::IsFailedPrecondition(error);
}

// ---- Endpoint

Endpoint::Endpoint(EtcdClient& client, std::string url, std::unique_ptr<net::GrpcChannel> channel)
    : client_(client), url_(std::move(url)), channel_(std::move(channel)) {}

bool Endpoint::HasBetterAlternative() const {
  return !is_last_resort_ && !client_.IsSound(url_);
}

StatusOr<std::unique_ptr<Endpoint>> Endpoint::ConnectAgain() const {
  return client_.Connect(url_);
}

Status Endpoint::Explain(std::string_view method, const Status& error) const {
  const Remedy remedy = absl::IsUnimplemented(error)
                            ? Remedy{"a shadow can follow only etcd 3.5 to 3.7 and Mainstay", true}
                            : RemedyFor(error, SplitUrl(url_).is_tls(), last_index_.has_value());
  const absl::StatusCode other = IsRefusal(error) ? absl::StatusCode::kUnavailable : error.code();
  return WithAdvice(Annotate(remedy.is_refusal ? absl::StatusCode::kFailedPrecondition : other,
                             error, fmt::format("{} at {}: ", method, url_)),
                    remedy.advice);
}

net::GrpcRequest Endpoint::RequestFor(std::string_view method,
                                      const google::protobuf::MessageLite& request,
                                      std::chrono::nanoseconds timeout) const {
  return {.method = fmt::format("/etcdserverpb.{}", method),
          .message = request.SerializeAsString(),
          .token = client_.token().value_or(""),
          .timeout = timeout,
          .requires_leader = true};
}

Status Endpoint::CallOnce(const net::GrpcRequest& request,
                          google::protobuf::MessageLite* response) {
  MS_ASSIGN_OR_RETURN(const std::string bytes, channel_->Call(request, client_.control_));
  return response->ParseFromString(bytes) ? absl::OkStatus() : Unavailable("invalid response");
}

Status Endpoint::LogIn() {
  constexpr std::string_view kMethod = "Auth/Authenticate";
  pb::AuthenticateRequest login;
  login.set_name(client_.settings_.user);
  login.set_password(client_.settings_.password);
  net::GrpcRequest request = RequestFor(kMethod, login, kCallTimeout);
  request.token.clear();  // etcd would refuse the login for its outdated token.
  pb::AuthenticateResponse response;
  const Status status = CallOnce(request, &response);
  if (!status.ok() && EtcdErrorOf(status) != Error::kAuthNotEnabled) {
    return Explain(kMethod, status);
  }
  client_.set_token(response.token());
  return absl::OkStatus();
}

Status Endpoint::Call(std::string_view method,
                      const google::protobuf::MessageLite& request,
                      google::protobuf::MessageLite* response,
                      std::chrono::nanoseconds timeout) {
  const bool has_user = !client_.settings_.user.empty();
  const bool logs_in_first = has_user && !client_.token();
  if (logs_in_first) {
    MS_RETURN_IF_ERROR(LogIn());
  }
  Status status = CallOnce(RequestFor(method, request, timeout), response);
  if (has_user && !logs_in_first && IsLoginError(status)) {
    MS_RETURN_IF_ERROR(LogIn());
    status = CallOnce(RequestFor(method, request, timeout), response);
  }
  return status.ok() ? status : Explain(method, status);
}

Status Endpoint::Observe() {
  pb::StatusResponse status;
  std::string version;
  const auto read_status = [&]() -> Status {
    MS_ASSIGN_OR_RETURN(status, ReadStatus());
    const StatusOr<std::string> followable = FollowableVersion(status);
    if (!followable.ok()) {
      return WithAdvice(Annotate(followable.status(), url_ + ": "),
                        "a shadow can follow only etcd 3.5 to 3.7 and Mainstay");
    }
    version = *followable;
    last_index_ = status.raftappliedindex();
    return absl::OkStatus();
  };
  // Position needs an applied index from before the read. A committed entry may not be visible to
  // the read yet. Observation needs the commit index from after the read.
  if (!last_index_) {
    MS_RETURN_IF_ERROR(read_status());
  }
  const uint64_t index_before = *last_index_;
  MS_ASSIGN_OR_RETURN(const int64_t revision, ReadRevision());
  MS_RETURN_IF_ERROR(read_status());
  observation_ = {
      .position = {status.header().cluster_id(), index_before, revision, status.raftterm()},
      .status_index = std::max(status.raftindex(), *last_index_),
      .status_revision = status.header().revision(),
      .is_leader = status.leader() == status.header().member_id(),
      .size_bytes = status.dbsize(),
      .quota_bytes = status.dbsizequota(),
      .version = version,
      .member_id = status.header().member_id(),
      .used_bytes = status.dbsizeinuse(),
      .compacts_deletions = CompactsDeletions(status),
      .corrupt_alarm = CorruptAlarmIn(status)};
  return absl::OkStatus();
}

StatusOr<pb::RangeResponse> Endpoint::ReadRange(const pb::RangeRequest& request) {
  pb::RangeResponse response;
  MS_RETURN_IF_ERROR(Call("KV/Range", request, &response, kCallTimeout));
  return response;
}

StatusOr<int64_t> Endpoint::ReadRevision() {
  pb::RangeResponse response;
  MS_RETURN_IF_ERROR(Call("KV/Range", CountOfOneKey(), &response, kCallTimeout));
  return response.header().revision();
}

StatusOr<pb::StatusResponse> Endpoint::ReadStatus() {
  pb::StatusResponse status;
  MS_RETURN_IF_ERROR(Call("Maintenance/Status", pb::StatusRequest(), &status, kCallTimeout));
  return status;
}

int64_t Endpoint::ReadQuota() const {
  if (observation_.quota_bytes != 0) {
    return observation_.quota_bytes;
  }
  constexpr std::string_view kSeries = "\netcd_server_quota_backend_bytes ";
  const auto page = transport::CallUrl(url_, {.path = "/metrics"}, client_.tls(), kCallTimeout);
  const std::string_view text = page.ok() ? std::string_view(page->response.body) : "";
  double quota = 0;
  if (const size_t at = text.find(kSeries); at != text.npos) {
    std::from_chars(text.data() + at + kSeries.size(), text.data() + text.size(), quota);
  }
  if (quota > 0 && quota < 0x1p63) {
    return static_cast<int64_t>(quota);
  }
  MS_LOG(kWarn, "etcd's quota is unknown; assuming 2 GiB, or 8 GiB for a larger database")
      .Str("endpoint", url_)
      .Error(page.ok() ? "/metrics shows no quota" : Message(page.status()));
  return 0;
}

StatusOr<pb::MemberListResponse> Endpoint::ReadMembers() {
  pb::MemberListResponse response;
  MS_RETURN_IF_ERROR(Call("Cluster/MemberList", pb::MemberListRequest(), &response, kCallTimeout));
  return response;
}

// No call returns the compact revision, but a watch that begins before it is canceled with it. A
// watch that is not canceled would make etcd read its history, so a read checks first. That read is
// linearizable, because etcd's gRPC proxy would answer a serializable one from its cache for ever.
StatusOr<int64_t> Endpoint::ReadCompaction(int64_t known) {
  pb::RangeRequest probe = CountOfOneKey();
  probe.set_revision(std::max<int64_t>(known, 1));
  pb::RangeResponse unused;
  if (const Status read = Call("KV/Range", probe, &unused, kCallTimeout);
      EtcdErrorOf(read) != Error::kCompacted) {
    return read.ok() ? StatusOr<int64_t>(known) : read;
  }
  const std::unique_ptr<net::GrpcStream> watch = StartWatch(probe.revision(), kCallTimeout);
  pb::WatchResponse response;
  while (!response.canceled() && !watch->ended()) {
    MS_RETURN_IF_ERROR(Receive("Watch/Watch", *watch, kCallTimeout, &response).status());
  }
  if (response.compact_revision() <= 0) {
    return Explain("Watch/Watch", Unavailable("canceled: " + response.cancel_reason()));
  }
  return response.compact_revision();
}

StatusOr<std::optional<int64_t>> Endpoint::ReadGrantedTtl(int64_t lease) {
  pb::LeaseTimeToLiveResponse response;
  MS_RETURN_IF_ERROR(Call(kTimeToLive, TimeToLiveOf(lease), &response, kCallTimeout));
  return GrantedTtlIn(response);
}

std::map<int64_t, std::optional<int64_t>> Endpoint::ReadGrantedTtls(
    const std::set<int64_t>& leases) {
  std::map<int64_t, std::optional<int64_t>> ttls;
  std::deque<std::unique_ptr<net::GrpcStream>> calls;
  auto unasked = leases.begin();
  for (const int64_t lease : leases) {
    for (; unasked != leases.end() && calls.size() < kOverlappingCallsMax; ++unasked) {
      calls.push_back(
          channel_->Start(RequestFor(kTimeToLive, TimeToLiveOf(*unasked), kCallTimeout)));
    }
    pb::LeaseTimeToLiveResponse response;
    while (!calls.front()->ended()) {
      const StatusOr<bool> received = Receive(kTimeToLive, *calls.front(), kCallTimeout, &response);
      if (!received.ok()) {
        return ttls;
      }
      if (*received) {
        ttls[lease] = GrantedTtlIn(response);
      }
    }
    calls.pop_front();
  }
  return ttls;
}

StatusOr<pb::AuthStatusResponse> Endpoint::ReadAuthStatus() {
  pb::AuthStatusResponse response;
  MS_RETURN_IF_ERROR(Call("Auth/AuthStatus", pb::AuthStatusRequest(), &response, kCallTimeout));
  return response;
}

StatusOr<pb::HashKVResponse> Endpoint::ReadHash(int64_t revision,
                                                std::chrono::nanoseconds timeout) {
  pb::HashKVRequest request;
  request.set_revision(revision);
  pb::HashKVResponse response;
  MS_RETURN_IF_ERROR(Call("Maintenance/HashKV", request, &response, timeout));
  return response;
}

std::unique_ptr<net::GrpcStream> Endpoint::StartWatch(int64_t revision,
                                                      std::chrono::nanoseconds timeout) {
  pb::WatchRequest watch;
  watch.mutable_create_request()->set_key(std::string(kLowestKey));
  watch.mutable_create_request()->set_range_end(std::string(kLowestKey));
  watch.mutable_create_request()->set_start_revision(revision);
  net::GrpcRequest request = RequestFor("Watch/Watch", watch, timeout);
  request.response_bytes_max = kWatchResponseBytesMax;
  request.stays_open = true;
  return channel_->Start(request);
}

std::unique_ptr<net::GrpcStream> Endpoint::StartSnapshot(std::chrono::nanoseconds timeout) {
  return channel_->Start(RequestFor("Maintenance/Snapshot", pb::SnapshotRequest(), timeout));
}

StatusOr<bool> Endpoint::Receive(std::string_view method,
                                 net::GrpcStream& stream,
                                 std::chrono::nanoseconds wait,
                                 google::protobuf::MessageLite* response) {
  constexpr std::chrono::nanoseconds kControlPeriod = std::chrono::milliseconds(250);
  MS_RETURN_IF_ERROR(client_.control_.Check());
  const StatusOr<std::optional<std::string>> bytes = stream.Next(std::min(wait, kControlPeriod));
  if (!bytes.ok()) {
    return Explain(method, bytes.status());
  }
  if (bytes->has_value() && !response->ParseFromString(**bytes)) {
    return Explain(method, Unavailable("invalid response"));
  }
  return bytes->has_value();
}

// ---- EtcdClient

EtcdClient::EtcdClient(Settings settings, WorkControl control)
    : settings_(std::move(settings)), control_(std::move(control)) {}

net::ClientTlsOptions EtcdClient::tls() const {
  return {.cert_file = settings_.cert_file,
          .key_file = settings_.key_file,
          .ca_file = settings_.ca_file,
          .skip_verify = settings_.skip_verify};
}

StatusOr<std::unique_ptr<Endpoint>> EtcdClient::Connect(const std::string& url) {
  MS_ASSIGN_OR_RETURN(const net::Url parsed, net::ParseUrl(url));
  // Each connection reads the files anew, so a renewed certificate needs no restart.
  auto channel = net::GrpcChannel::Open(parsed, tls(), kConnectTimeout);
  if (!channel.ok()) {
    return WithAdvice(FailedPrecondition(Message(channel.status())),
                      "check the files in --cacert, --cert and --key, or in --certs-dir");
  }
  auto endpoint = std::make_unique<Endpoint>(*this, url, *std::move(channel));
  MS_RETURN_IF_ERROR(endpoint->Observe());
  return endpoint;
}

StatusOr<std::unique_ptr<Endpoint>> EtcdClient::Choose(const Filter& is_own) {
  std::vector<std::string> candidates = urls();
  {
    MutexLock lock(mu_);
    std::ranges::rotate(candidates, candidates.begin() + static_cast<ptrdiff_t>(first_));
    for (const std::string& url : sound_urls_) {
      if (std::ranges::count(candidates, url) == 0) {
        candidates.push_back(url);
      }
    }
  }
  constexpr int kOwn = 4, kSound = 2, kFollower = 1, kBestRank = kOwn + kSound + kFollower;
  std::unique_ptr<Endpoint> best;
  int best_rank = -1;
  std::vector<Status> errors;
  for (size_t i = 0; i < candidates.size() && best_rank < kBestRank; ++i) {
    const bool is_sound = IsSound(candidates[i]), is_operators = i < urls().size();
    StatusOr<std::unique_ptr<Endpoint>> endpoint = Connect(candidates[i]);
    if (!endpoint.ok()) {
      errors.push_back(endpoint.status());
      continue;
    }
    const Observation& seen = (*endpoint)->observation();
    const int rank =
        (is_own(seen) ? kOwn : 0) + (is_sound ? kSound : 0) + (seen.is_leader ? 0 : kFollower);
    if (rank > best_rank && (is_operators || rank >= kOwn)) {  // I2
      best = *std::move(endpoint);
      best->is_last_resort_ = !is_sound;
      best_rank = rank;
      MutexLock lock(mu_);
      first_ = static_cast<size_t>(std::ranges::find(urls(), candidates[i]) - urls().begin()) %
               urls().size();
    }
  }
  if (best != nullptr) {
    return best;
  }
  // After a restore, etcd lets a call with an old token wait for a Raft index that it may never
  // reach, instead of refusing the token.
  set_token(std::nullopt);
  std::vector<std::string> texts;
  for (const Status& error : errors) {
    texts.emplace_back(Message(error));
  }
  const auto refusal = std::ranges::find_if(errors, IsRefusal);
  const std::string text = Join(texts, "; ");
  return WithAdvice(
      std::ranges::all_of(errors, IsRefusal) ? FailedPrecondition(text) : Unavailable(text),
      AdviceOf(refusal != errors.end() ? *refusal : errors.front()));
}

void EtcdClient::AvoidLast() {
  MutexLock lock(mu_);
  first_ = (first_ + 1) % urls().size();
  token_.reset();
}

void EtcdClient::SetDamaged(std::set<uint64_t> damaged, std::vector<std::string> sound_urls) {
  MutexLock lock(mu_);
  damaged_ = std::move(damaged);
  sound_urls_ = damaged_.empty() ? std::vector<std::string>() : std::move(sound_urls);
}

std::set<uint64_t> EtcdClient::damaged() const {
  MutexLock lock(mu_);
  return damaged_;
}

bool EtcdClient::IsSound(const std::string& url) const {
  MutexLock lock(mu_);
  return sound_urls_.empty() || std::ranges::count(sound_urls_, url) > 0;
}

std::optional<std::string> EtcdClient::token() const {
  MutexLock lock(mu_);
  return token_;
}

void EtcdClient::set_token(std::optional<std::string> token) {
  MutexLock lock(mu_);
  token_ = std::move(token);
}

}  // namespace mainstay::shadow
