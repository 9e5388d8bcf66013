#include "client/transport.h"

#include <grpc/grpc.h>
#include <grpcpp/security/credentials.h>

#include <algorithm>
#include <climits>
#include <cstdlib>
#include <string_view>
#include <thread>
#include <utility>

#include "absl/strings/cord.h"

#include "base/common/check.h"
#include "base/common/error.h"
#include "base/common/error_table.h"
#include "base/common/go_text.h"
#include "base/common/http_proxy.h"
#include "base/common/semver.h"
#include "base/common/shadow_socket.h"
#include "base/common/url.h"
#include "base/x509/names.h"
#include "client/probe.h"
#include "client/tls_files.h"
#include "client/unary_call.h"
#include "proto/etcdserverpb/rpc.grpc.pb.h"

namespace mainstay::client {
namespace {

// While no channel is connected, Connected() checks all channels at this interval.
constexpr std::chrono::milliseconds kConnectSlice{20};
constexpr std::chrono::seconds kReportAfter{2};
// See Options::kUntilDeadline.
constexpr std::chrono::milliseconds kReportEarlyAfter{500};
constexpr std::chrono::seconds kReportEarlyReserve{1};
constexpr std::chrono::seconds kStreamLoginMax{5};
constexpr std::chrono::milliseconds kRetryPause{25};

struct Target {
  std::string address;  // Either host:port or the path of a Unix socket.
  std::string host;
  bool is_unix = false;
  std::optional<HttpProxy> proxy;
  enum class Security { kNever, kAlways, kIfEnabled } security = Security::kIfEnabled;

  bool secure(const TlsOptions& tls) const {
    return security == Security::kAlways || (security == Security::kIfEnabled && tls.enabled);
  }
};

Target ParseEndpoint(std::string_view endpoint) {
  Target target;
  const UrlParts url = SplitUrl(endpoint);
  target.is_unix = url.is_unix();
  if (target.is_unix) {
    target.security = url.is_tls() ? Target::Security::kAlways : Target::Security::kIfEnabled;
    if (!url.is_tls() && url.location.ends_with(kShadowSocket)) {
      target.security = Target::Security::kNever;
    }
    target.address = url.location;
    target.host = x509::HostOfSocket(url.location);
    return target;
  }
  if (url.is_http() && url.has_authority) {
    target.security = url.is_tls() ? Target::Security::kAlways : Target::Security::kNever;
    endpoint = url.location;
  }
  endpoint = endpoint.substr(0, endpoint.find('/'));
  // As in grpc-go, the port defaults to 443 and the host to localhost.
  const auto [host, given_port] = SplitHostPort(endpoint);
  const std::string port(given_port.empty() ? "443" : given_port);
  target.host = host.empty() && !endpoint.empty() ? "localhost" : host;
  target.address = target.host + ":" + port;
  target.proxy = ChooseProxy(ProxySettings::FromEnvironment(), target.host, port);
  return target;
}

// Returns the target name for gRPC to dial. If the connection goes through a proxy, also adds the
// settings for HTTP CONNECT to `args`.
std::string DialTarget(const Target& target, grpc::ChannelArguments& args) {
  // ChooseProxy() has already selected the proxy, so stop gRPC from reading the proxy environment
  // variables itself.
  args.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
  if (!target.proxy) {
    return (target.is_unix ? "unix:" : "dns:///") + target.address;
  }
  args.SetString("grpc.http_connect_server", target.address);
  if (!target.proxy->credentials.empty()) {
    args.SetString("grpc.http_connect_headers",
                   "Proxy-Authorization:Basic " + ToBase64(target.proxy->credentials));
  }
  return "dns:///" + target.proxy->address;
}

// Keeps gRPC's shutdown from overlapping with the exit of the process. gRPC shuts down in the
// background if one of its own threads releases the last channel. The first call below waits for a
// shutdown that has begun, and the second prevents a later one.
void SettleGrpcAtExit() {
  if (grpc_is_initialized() != 0) {
    grpc_init();
  }
}

// Sends one Status request on `channel` without waiting for a connection. If the channel is down,
// the request fails with the connection error as its message. gRPC offers no other way to learn why
// a channel is down.
StatusOr<pb::StatusResponse> Probe(const std::shared_ptr<grpc::Channel>& channel,
                                   std::chrono::nanoseconds timeout) {
  grpc::ClientContext context;
  context.set_deadline(Transport::Clock::now() +
                       std::chrono::duration_cast<Transport::Clock::duration>(timeout));
  context.AddMetadata("hasleader", "true");
  pb::StatusResponse response;
  const grpc::Status status = pb::Maintenance::NewStub(channel)->Status(&context, {}, &response);
  if (status.ok()) {
    return response;
  }
  std::string text = status.error_message();
  for (const std::string_view preamble :
       {"last error: ", "UNKNOWN: ", "UNAVAILABLE: ", "UNAUTHENTICATED: "}) {
    if (const size_t at = text.find(preamble); at != std::string::npos) {
      text.erase(0, at + preamble.size());
    }
  }
  return FromGrpc({status.error_code(), text});
}

std::string WhyUnreachable(const std::shared_ptr<grpc::Channel>& channel) {
  const Status status = Probe(channel, std::chrono::milliseconds(100)).status();
  return absl::IsUnavailable(status) ? std::string(Message(status))
                                     : "timed out waiting for the name service or the server";
}

int Milliseconds(std::chrono::nanoseconds duration) {
  const int64_t ms = std::chrono::duration_cast<std::chrono::milliseconds>(duration).count();
  return static_cast<int>(std::clamp<int64_t>(ms, 1, INT_MAX));
}

grpc::ChannelArguments Arguments(const Options& options) {
  grpc::ChannelArguments args;
  const std::chrono::nanoseconds ping =
      std::max<std::chrono::nanoseconds>(options.keepalive_time, std::chrono::seconds(10));
  args.SetInt(GRPC_ARG_KEEPALIVE_TIME_MS, Milliseconds(ping));
  args.SetInt(GRPC_ARG_KEEPALIVE_TIMEOUT_MS, Milliseconds(options.keepalive_timeout));
  args.SetInt(GRPC_ARG_HTTP2_MAX_PINGS_WITHOUT_DATA, 0);
  args.SetInt(GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS, 100);
  args.SetInt(GRPC_ARG_MIN_RECONNECT_BACKOFF_MS, 1000);
  args.SetInt(GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, 3000);
  // Follow a member to its new address. gRPC would keep dialing the old one for 30 seconds.
  args.SetInt(GRPC_ARG_DNS_MIN_TIME_BETWEEN_RESOLUTIONS_MS, 1000);
  // Turn off gRPC's retries. The Transport class does its own retries, because gRPC does not know
  // which calls are safe to repeat.
  args.SetInt(GRPC_ARG_ENABLE_RETRIES, 0);
  // Give each channel its own connection. `mainstayctl check perf` relies on opening many
  // connections to the same endpoint.
  args.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  args.SetMaxReceiveMessageSize(options.receive_bytes_max);
  args.SetMaxSendMessageSize(options.send_bytes_max);
  args.SetUserAgentPrefix(std::string("mainstay-client/") + kEtcdVersion);
  return args;
}

void PrepareAnonymous(grpc::ClientContext& context, Transport::TimePoint deadline) {
  if (deadline != Transport::TimePoint::max()) {
    context.set_deadline(deadline);
  }
  context.AddMetadata("client-api-version", kEtcdVersion);
}

// Returns `status` with the server's explanation of the error attached. A Mainstay server may send
// an explanation in the call's trailing metadata.
absl::Status WithDetail(absl::Status status, const grpc::ClientContext& context) {
  if (status.ok()) {
    return status;
  }
  const auto& trailers = context.GetServerTrailingMetadata();
  if (const auto detail = trailers.find(kErrorDetailKey); detail != trailers.end()) {
    status.SetPayload(kErrorDetailKey,
                      absl::Cord(absl::string_view(detail->second.data(), detail->second.size())));
  }
  return status;
}

// Like OpenChannel(). Loads `files` if they are null and the endpoint needs them.
absl::StatusOr<std::shared_ptr<grpc::Channel>> OpenChannelWith(
    std::shared_ptr<const TlsFiles>& files,
    const Options& options,
    const std::string& endpoint,
    ChannelOptions channel) {
  static const bool registered = std::atexit(SettleGrpcAtExit) == 0;
  MS_CHECK(registered);
  const Target target = ParseEndpoint(endpoint);
  grpc::ChannelArguments args = Arguments(options);
  args.SetInt(GRPC_ARG_KEEPALIVE_PERMIT_WITHOUT_CALLS, channel.ping_without_calls ? 1 : 0);
  if (channel.stream_window_bytes > 0) {
    args.SetInt(GRPC_ARG_HTTP2_BDP_PROBE, 0);
    args.SetInt(GRPC_ARG_HTTP2_STREAM_LOOKAHEAD_BYTES, channel.stream_window_bytes);
  }
  std::shared_ptr<grpc::ChannelCredentials> credentials = grpc::InsecureChannelCredentials();
  if (target.secure(options.tls)) {
    if (files == nullptr) {
      MS_ASSIGN_OR_RETURN(files, LoadTlsFiles(options.tls));
    }
    credentials = TlsCredentials(
        files, options.tls.server_name.empty() ? target.host : options.tls.server_name);
    if (!options.tls.server_name.empty()) {
      args.SetSslTargetNameOverride(options.tls.server_name);
    }
  }
  const bool overrides_name = target.secure(options.tls) && !options.tls.server_name.empty();
  if (target.proxy && !overrides_name) {
    args.SetString(GRPC_ARG_DEFAULT_AUTHORITY, target.address);
  }
  const std::string name = DialTarget(target, args);
  return grpc::CreateCustomChannel(name, credentials, args);
}

}  // namespace

absl::Status FromGrpc(const grpc::Status& status) {
  return {static_cast<absl::StatusCode>(status.error_code()), status.error_message()};
}

absl::StatusOr<std::shared_ptr<grpc::Channel>> OpenChannel(const Options& options,
                                                           const std::string& endpoint,
                                                           ChannelOptions channel) {
  std::shared_ptr<const TlsFiles> files;
  return OpenChannelWith(files, options, endpoint, channel);
}

EndpointRoute RouteTo(const Options& options, const std::string& endpoint) {
  const Target target = ParseEndpoint(endpoint);
  return {.url = std::string(target.is_unix ? "unix" : "http") +
                 (target.secure(options.tls) ? "s://" : "://") + target.address,
          .proxy = target.proxy ? std::optional(target.proxy->address) : std::nullopt};
}

StatusOr<pb::StatusResponse> ProbeEndpoint(const Options& options,
                                           const std::string& endpoint,
                                           std::chrono::nanoseconds timeout) {
  MS_ASSIGN_OR_RETURN(const auto channel, OpenChannel(options, endpoint));
  return Probe(channel, timeout);
}

absl::StatusOr<std::shared_ptr<Transport>> Transport::Create(Options options) {
  if (options.endpoints.empty()) {
    return absl::InvalidArgumentError("etcdclient: no available endpoints");
  }
  std::shared_ptr<Transport> transport(new Transport());
  std::shared_ptr<const TlsFiles> files;
  for (const std::string& endpoint : options.endpoints) {
    MS_ASSIGN_OR_RETURN(transport->channels_.emplace_back(),
                        OpenChannelWith(files, options, endpoint, {}));
  }
  transport->options_ = std::move(options);
  {
    MutexLock lock(transport->mu_);
    transport->token_ = transport->options_.token;
  }
  return transport;
}

std::shared_ptr<grpc::Channel> Transport::Connected(TimePoint deadline,
                                                    const std::function<bool()>& stopped) {
  const size_t first = next_.fetch_add(1, std::memory_order_relaxed);
  TimePoint report_at = deadline == TimePoint::max() ? Clock::now() + kReportAfter : deadline;
  TimePoint early_at;
  size_t next_reported = 0;
  for (bool waited = false;; waited = true) {
    for (size_t i = 0; i < channels_.size(); ++i) {
      const auto& channel = channels_[(first + i) % channels_.size()];
      if (channel->GetState(true) == GRPC_CHANNEL_READY) {
        return channel;
      }
    }
    const TimePoint now = Clock::now();
    early_at = waited ? early_at : now + kReportEarlyAfter;
    // Report one endpoint in each round, so that a slow callback hardly delays a new connection.
    if (options_.on_no_response && deadline != TimePoint::max() && now >= early_at &&
        now + kReportEarlyReserve <= deadline) {
      options_.on_no_response(options_, options_.endpoints[next_reported], Options::kUntilDeadline);
      next_reported = (next_reported + 1) % channels_.size();
      early_at = next_reported == 0 ? now + kReportAfter : now;
      continue;
    }
    if (waited && now >= report_at) {
      report_at = TimePoint::max();
      if (!refused_as_not_ready_.load(std::memory_order_relaxed)) {
        ReportUnreachable();
      }
      ReportNoResponse(deadline == TimePoint::max() ? Options::kForever : Options::kGaveUp);
    }
    if (now >= deadline || (stopped && stopped())) {
      return nullptr;
    }
    const auto& channel = channels_[first % channels_.size()];
    const grpc_connectivity_state state = channel->GetState(true);
    if (state != GRPC_CHANNEL_READY) {
      channel->WaitForStateChange(state, std::min(deadline, now + kConnectSlice));
    }
  }
}

void Transport::ReportUnreachable() {
  for (size_t i = 0; options_.on_unreachable && i < channels_.size(); ++i) {
    const std::string& endpoint = options_.endpoints[i];
    options_.on_unreachable(endpoint, WhyUnreachable(channels_[i]));
  }
}

void Transport::ReportNoResponse(Options::Waiting waiting) {
  for (size_t i = 0; options_.on_no_response && i < options_.endpoints.size(); ++i) {
    options_.on_no_response(options_, options_.endpoints[i], waiting);
  }
}

Transport::TimePoint Transport::Deadline(const CallOptions& call) const {
  const std::chrono::nanoseconds timeout = call.timeout.value_or(options_.command_timeout);
  if (timeout.count() <= 0) {
    return TimePoint::max();
  }
  return Clock::now() + std::chrono::duration_cast<Clock::duration>(timeout);
}

Transport::TokenNumber Transport::Prepare(grpc::ClientContext& context,
                                          TimePoint deadline,
                                          bool require_leader) {
  PrepareAnonymous(context, deadline);
  if (require_leader) {
    context.AddMetadata("hasleader", "true");
  }
  MutexLock lock(mu_);
  if (!token_.empty()) {
    context.AddMetadata("token", token_);
  }
  return TokenNumber{logins_};
}

absl::Status Transport::Login(TimePoint deadline, TokenNumber refused) {
  if (options_.user.empty() || !options_.token.empty()) {
    return absl::OkStatus();
  }
  {
    MutexLock lock(mu_);
    const auto idle = [this]() ABSL_NO_THREAD_SAFETY_ANALYSIS { return !logging_in_; };
    if (!login_ended_.wait_until(mu_, deadline, idle)) {
      return EtcdStatus(Error::kContextDeadlineExceeded);
    }
    // An empty token is no replacement, because authentication may have been turned on since.
    if (TokenNumber{logins_} != refused && !token_.empty()) {
      return absl::OkStatus();
    }
    logging_in_ = true;
  }
  absl::StatusOr<std::string> token = Authenticate(deadline);
  MutexLock lock(mu_);
  logging_in_ = false;
  login_ended_.notify_all();
  // After a failure, the next caller tries for itself, because it may have a later deadline.
  MS_ASSIGN_OR_RETURN(token_, std::move(token));
  ++logins_;
  return absl::OkStatus();
}

absl::StatusOr<std::string> Transport::Authenticate(TimePoint deadline) {
  pb::AuthenticateRequest request;
  request.set_name(options_.user);
  request.set_password(options_.password);
  pb::AuthenticateResponse response;
  const absl::Status status =
      Retry({.repeatable = true, .with_token = false, .deadline = deadline},
            UnaryCall{"/etcdserverpb.Auth/Authenticate", request, response});
  if (!status.ok() && EtcdErrorOf(status) != Error::kAuthNotEnabled) {
    return status;
  }
  return response.token();
}

bool Transport::NeedsLogin(std::optional<Error> error) const {
  // Logging in cannot help if the application supplied its own token, because the client then never
  // logs in.
  //
  // A client that authenticates with a TLS certificate can also get an outdated auth revision.
  // Returning true is right for it too: Login() does nothing, and the request is retried.
  return options_.token.empty() &&
         (error == Error::kInvalidAuthToken || error == Error::kAuthOldRevision ||
          (error == Error::kUserEmpty && !options_.user.empty()));
}

bool Transport::NeedsOtherEndpoint(std::optional<Error> error) const {
  return error == Error::kNoConnection ||
         (error == Error::kNotSupportedForLearner && channels_.size() > 1);
}

absl::Status Transport::PrepareReopen(const absl::Status& ended,
                                      TokenNumber token,
                                      int& refusals,
                                      TimePoint deadline) {
  if (EtcdErrorOf(ended) == Error::kNoConnection && channels_.size() == 1) {
    ReportNoResponse(Options::kForever);
  }
  if (ended.ok() || absl::IsUnavailable(ended) || absl::IsInternal(ended)) {
    return absl::OkStatus();
  }
  const bool login = NeedsLogin(EtcdErrorOf(ended));
  if ((!login && !NeedsOtherEndpoint(EtcdErrorOf(ended))) || ++refusals >= kAttemptsMax) {
    return ended;
  }
  const absl::Status status =
      login ? Login(std::min(deadline, Clock::now() + kStreamLoginMax), token) : absl::OkStatus();
  // If the login timed out or the cluster was unavailable, reopen the stream anyway. The server
  // will reject the old token, which triggers another login.
  return absl::IsDeadlineExceeded(status) || absl::IsUnavailable(status) ? absl::OkStatus()
                                                                         : status;
}

absl::Status Transport::Unary(bool repeatable, const CallOptions& call, const Send& send) {
  return Retry({.repeatable = repeatable, .with_token = true, .deadline = Deadline(call)}, send);
}

absl::Status Transport::Retry(const Attempts& how, const Send& send) {
  absl::Status status = RetryWithoutReport(how, send);
  // Call Options::on_no_response if the error suggests that no etcd server responded. Unimplemented
  // and Unknown count too, because gRPC turns errors from a plain HTTP server into these codes.
  if (absl::IsDeadlineExceeded(status) || absl::IsUnavailable(status) ||
      absl::IsUnimplemented(status) ||
      (absl::IsUnknown(status) && !Message(status).starts_with(kEtcdServerPrefix))) {
    ReportNoResponse(Options::kGaveUp);
  }
  return status;
}

absl::Status Transport::RetryWithoutReport(const Attempts& how, const Send& send) {
  bool logged_in = false;
  for (int attempt = 1;; ++attempt) {
    const std::shared_ptr<grpc::Channel> channel = Connected(how.deadline);
    if (channel == nullptr) {
      return EtcdStatus(Error::kContextDeadlineExceeded);
    }
    grpc::ClientContext context;
    TokenNumber token{};
    if (how.with_token) {
      token = Prepare(context, how.deadline);
    } else {
      PrepareAnonymous(context, how.deadline);
    }
    const absl::Status status = WithDetail(FromGrpc(send(channel, context)), context);
    const std::optional<Error> error = EtcdErrorOf(status);
    refused_as_not_ready_.store(error == Error::kNoConnection, std::memory_order_relaxed);
    if (status.ok() || attempt == kAttemptsMax || Clock::now() >= how.deadline) {
      return status;
    }
    // Log in again if the error indicates a missing or outdated token. The error "user name is
    // empty" has two causes: a missing token, or an empty name in the request, as in UserAdd("").
    // If this call has already logged in, the request is the cause, so do not log in again.
    const bool login =
        how.with_token && NeedsLogin(error) && !(logged_in && error == Error::kUserEmpty);
    // Treat a timeout or cancellation as temporary, like Unavailable. The client's own deadline has
    // not passed (see the check above), so the error came from the server.
    const bool transient = absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status) ||
                           absl::IsCancelled(status);
    if (!login && !NeedsOtherEndpoint(error) && !(how.repeatable && transient)) {
      return status;
    }
    // Pause after each round of attempts. A round has as many attempts as there are endpoints.
    if (static_cast<size_t>(attempt) % channels_.size() == 0) {
      if (transient && how.deadline == TimePoint::max()) {
        ReportNoResponse(Options::kForever);
      }
      std::this_thread::sleep_until(std::min(how.deadline, Clock::now() + kRetryPause));
    }
    if (login) {
      logged_in = true;
      MS_RETURN_IF_ERROR(Login(how.deadline, token));
    }
  }
}

}  // namespace mainstay::client
