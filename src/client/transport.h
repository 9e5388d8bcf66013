// mainstay::client::Transport: channels, credentials, tokens and the retry rules behind a Client.
// Internal.
//
// Role        Picks a connected endpoint for each call and repeats what may be repeated.
// Invariants  I1 a call that is not repeatable is sent again only after an answer that proves that
//             it was not applied.
// Threads     Any.
#pragma once

#include <grpcpp/grpcpp.h>

#include <atomic>
#include <chrono>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"

#include "base/common/mutex.h"
#include "mainstay/client.h"

namespace mainstay::client {

absl::Status FromGrpc(const grpc::Status& status);

struct ChannelOptions {
  bool ping_without_calls = false;
  // What each stream may receive before it is read. 0: gRPC widens that to megabytes by itself.
  int stream_window_bytes = 0;
};
// A channel to one endpoint, with the credentials and limits of `options`. It connects on first use.
absl::StatusOr<std::shared_ptr<grpc::Channel>> OpenChannel(const Options& options,
                                                           const std::string& endpoint,
                                                           ChannelOptions channel = {});

class Transport {
 public:
  using Clock = std::chrono::system_clock;  // gRPC's deadlines
  using TimePoint = Clock::time_point;
  static constexpr int kAttemptsMax = 100;

  static absl::StatusOr<std::shared_ptr<Transport>> Create(Options options);

  // Logs in if a user is set. A server without auth is no error.
  absl::Status Login(TimePoint deadline);

  // A channel that is connected now, starting at the next endpoint in turn. Null: none until the
  // deadline. `stopped`, if set, ends the wait.
  std::shared_ptr<grpc::Channel> Connected(TimePoint deadline,
                                           const std::function<bool()>& stopped = nullptr);

  TimePoint Deadline(const CallOptions& call) const;
  // Metadata of every call: the client API's version and the token.
  void Prepare(grpc::ClientContext& context, TimePoint deadline, bool require_leader = false);

  // Ok if a stream that has ended with `ended` should be opened again; logs in first if that is
  // needed. `refusals` counts the refusals since the stream last worked.
  absl::Status PrepareReopen(const absl::Status& ended, int& refusals);
  // True if the server's error `text` says that it did nothing and that another attempt may succeed:
  // after a new login, or at another endpoint.
  bool NeedsLogin(std::string_view text) const;
  bool NeedsOtherEndpoint(std::string_view text) const;

  // One unary call with the rules above. `send` makes it on a channel.
  using Send =
      std::function<grpc::Status(const std::shared_ptr<grpc::Channel>&, grpc::ClientContext&)>;
  absl::Status Unary(bool repeatable, const CallOptions& call, const Send& send);

  const Options& options() const { return options_; }

 private:
  Transport() = default;
  struct Attempts {
    bool repeatable;
    bool with_token;
    TimePoint deadline;
  };
  absl::Status Retry(const Attempts& how, const Send& send);
  absl::Status RetryWithoutReport(const Attempts& how, const Send& send);
  void ReportUnreachable();
  void ReportNoResponse(bool still_waits);

  Options options_;
  std::vector<std::shared_ptr<grpc::Channel>> channels_;
  // The last response came from a member that is not ready. Such a member ends each connection.
  std::atomic<bool> refused_as_not_ready_{false};
  std::atomic<size_t> next_{0};  // spreads calls; no order needed
  Mutex mu_;
  std::string token_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::client
