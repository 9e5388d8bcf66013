// Transport holds the gRPC channels, TLS credentials and auth token of a Client, and implements its
// retry policy. It is not part of the public client API.
//
// Role        Transport picks a connected endpoint for each call, and retries the call if that is
//             safe.
// Invariants  I1 A call that is not marked as repeatable is sent again only after an error that
//                proves that the server did not apply it.
//             I2 At most one login is in progress. Each costs the server a password hash, so all
//                calls that were refused with one token share the login that replaces it.
// Threads     All methods are thread-safe.
#pragma once

#include <grpcpp/grpcpp.h>

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"

#include "base/common/error.h"
#include "base/common/mutex.h"
#include "mainstay/client.h"

namespace mainstay::client {

// Converts a gRPC status to an absl::Status with the same code and message.
absl::Status FromGrpc(const grpc::Status& status);

struct ChannelOptions {
  // Sends keepalive pings even while the connection has no open calls.
  bool ping_without_calls = false;
  // The HTTP/2 flow-control window of each stream. With 0, gRPC sizes the window automatically and
  // may grow it to several megabytes.
  int stream_window_bytes = 0;
};
// Returns a channel to `endpoint` with the credentials and limits in `options`. The channel
// connects on first use. Fails if a certificate file cannot be loaded.
absl::StatusOr<std::shared_ptr<grpc::Channel>> OpenChannel(const Options& options,
                                                           const std::string& endpoint,
                                                           ChannelOptions channel = {});

class Transport {
 public:
  using Clock = std::chrono::system_clock;  // gRPC deadlines use the system clock.
  using TimePoint = Clock::time_point;
  static constexpr int kAttemptsMax = 100;

  // Opens one channel per endpoint without waiting for a connection.
  static absl::StatusOr<std::shared_ptr<Transport>> Create(Options options);

  // Identifies a token by the number of logins that had succeeded when it was sent.
  enum class TokenNumber : uint64_t {};

  // Logs in and stores the token if Options::user is set, unless another thread replaces the token
  // `refused` first. Also succeeds if the server has authentication turned off.
  absl::Status Login(TimePoint deadline, TokenNumber refused = {});

  // Waits for a connected channel and returns it, choosing among the endpoints round-robin. Returns
  // null if `deadline` passes or the optional `stopped` callback returns true.
  std::shared_ptr<grpc::Channel> Connected(TimePoint deadline,
                                           const std::function<bool()>& stopped = nullptr);

  // Returns the deadline of a call that starts now, or TimePoint::max() if it has no timeout.
  TimePoint Deadline(const CallOptions& call) const;
  // Sets the deadline of `context`, and adds the client API version and the auth token as metadata.
  // Returns the number of that token.
  TokenNumber Prepare(grpc::ClientContext& context,
                      TimePoint deadline,
                      bool require_leader = false);

  // Decides whether to reopen a stream that has ended with the status `ended`, and logs in again if
  // necessary. Returns OK if the caller should reopen the stream, and otherwise the error to
  // report. `refusals` counts how often in a row the server has rejected the stream. This method
  // increments the count and gives up at kAttemptsMax. A login ends at `deadline` at the latest.
  // `token` is what Prepare() returned for the stream.
  absl::Status PrepareReopen(const absl::Status& ended,
                             TokenNumber token,
                             int& refusals,
                             TimePoint deadline = TimePoint::max());
  // Returns true if the server's `error` means that the request had no effect and may succeed
  // after a new login.
  bool NeedsLogin(std::optional<Error> error) const;
  // Returns true if the server's `error` means that the request had no effect and may succeed
  // at another endpoint.
  bool NeedsOtherEndpoint(std::optional<Error> error) const;

  // A callback that makes one attempt of a call on the given channel.
  using Send =
      std::function<grpc::Status(const std::shared_ptr<grpc::Channel>&, grpc::ClientContext&)>;
  // Runs a unary call by invoking `send` until it succeeds, fails permanently or times out. Set
  // `repeatable` if it is safe for the server to execute the request twice.
  absl::Status Unary(bool repeatable, const CallOptions& call, const Send& send);

  const Options& options() const { return options_; }

 private:
  Transport() = default;
  struct Attempts {
    bool repeatable;
    bool with_token;
    TimePoint deadline;
  };
  // Returns a new token, which is empty if the server has authentication turned off.
  absl::StatusOr<std::string> Authenticate(TimePoint deadline);
  absl::Status Retry(const Attempts& how, const Send& send);
  absl::Status RetryWithoutReport(const Attempts& how, const Send& send);
  void ReportUnreachable();
  void ReportNoResponse(Options::Waiting waiting);

  Options options_;
  std::vector<std::shared_ptr<grpc::Channel>> channels_;
  // True if the most recent request was rejected by a member that was still starting. Such a member
  // closes its connections, so it looks unreachable although it is running. While this flag is set,
  // the client therefore does not call Options::on_unreachable.
  std::atomic<bool> refused_as_not_ready_{false};
  // A counter that rotates the calls over `channels_`. Relaxed memory ordering is sufficient.
  std::atomic<size_t> next_{0};
  Mutex mu_;
  std::string token_ ABSL_GUARDED_BY(mu_);
  uint64_t logins_ ABSL_GUARDED_BY(mu_) = 0;
  bool logging_in_ ABSL_GUARDED_BY(mu_) = false;
  CondVar login_ended_;
};

}  // namespace mainstay::client
