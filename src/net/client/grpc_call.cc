#include "net/client/grpc_call.h"

#include <algorithm>
#include <cstdint>
#include <future>
#include <memory>
#include <optional>
#include <utility>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/percent.h"
#include "base/common/text.h"
#include "net/client/client.h"

namespace mainstay::net {
namespace {

// A compression flag and a four-byte length precede each message.
constexpr size_t kCallPrefixBytes = 5;

std::string WithCallPrefix(std::string_view message) {
  std::string framed(kCallPrefixBytes, '\0');
  StoreBE32(&framed[1], static_cast<uint32_t>(message.size()));
  return framed.append(message);
}

ClientRequest HttpRequestOf(const GrpcRequest& request) {
  constexpr int64_t kTimeoutValueMax = 99'999'999;  // The header has room for eight digits.
  const int64_t milliseconds = std::clamp<int64_t>(
      std::chrono::ceil<std::chrono::milliseconds>(request.timeout).count(), 0, kTimeoutValueMax);
  ClientRequest http{.method = "POST",
                     .path = request.method,
                     .headers = {{"content-type", "application/grpc"},
                                 {"te", "trailers"},
                                 {"user-agent", "mainstay"},
                                 {"grpc-timeout", fmt::format("{}m", milliseconds)}},
                     .body = BufferChain(Buffer::Copy(WithCallPrefix(request.message))),
                     .timeout = request.timeout,
                     .http2 = true};
  if (!request.token.empty()) {
    http.headers.emplace_back("token", request.token);
  }
  return http;
}

// Runs one call on its own event loop.
class BlockingGrpcCall : public ResponseSink {
 public:
  StatusOr<std::string> Run(const Url& url, const GrpcRequest& request, TlsDialer* tls) {
    MS_RETURN_IF_ERROR(loop_.Start());
    std::future<Ended> ended = ended_.get_future();
    loop_.Post([&] {
      client_.emplace(loop_, ClientOptions{.tls = tls,
                                           .dial_timeout = request.timeout,
                                           .handshake_timeout = request.timeout});
      exchange_ = client_->Start(url, HttpRequestOf(request), *this);
    });
    return ResultOf(ended.get());
  }

 private:
  void OnHead(int status, const Headers& headers) override {
    http_status_ = status;
    code_ = ToInteger<int>(headers.Get("grpc-status"));
    error_text_ = PercentDecoded(headers.Get("grpc-message"));
  }
  void OnBody(std::string_view bytes) override { body_ += bytes; }
  void OnEnd(const Ended& ended) override {
    // The client is calling this method, so it can only be destroyed afterwards.
    loop_.Post([this, ended] {
      exchange_.reset();
      client_.reset();
      ended_.set_value(ended);
    });
  }

  StatusOr<std::string> ResultOf(const Ended& ended) const {
    if (ended.never_sent()) {
      return Unavailable(ended.reason);
    }
    if (ended.kind == Ended::Kind::kTimeout) {
      return absl::DeadlineExceededError("the server did not respond in time");
    }
    if (!ended.ok()) {
      return Unavailable(fmt::format("{} ({})", kNoGrpcResponse, ended.reason));
    }
    if (!code_) {
      return Unavailable(fmt::format("{} (HTTP status {})", kNoGrpcResponse, http_status_));
    }
    if (*code_ != 0) {
      return Status(static_cast<absl::StatusCode>(*code_), error_text_);
    }
    std::string message = body_.substr(std::min(body_.size(), kCallPrefixBytes));
    if (body_ != WithCallPrefix(message)) {
      return Unavailable("the gRPC response is not exactly one uncompressed message");
    }
    return message;
  }

  int http_status_ = 0;
  std::optional<int> code_;
  std::string error_text_;
  std::string body_;
  std::promise<Ended> ended_;
  std::optional<Client> client_;
  std::unique_ptr<Exchange> exchange_;
  Loop loop_{"call", SystemClock()};  // Last, so that its thread ends before the other fields do.
};

}  // namespace

StatusOr<std::string> CallGrpc(const Url& url,
                               const GrpcRequest& request,
                               const ClientTlsOptions& tls) {
  std::unique_ptr<TlsDialer> dialer;
  if (url.tls) {
    MS_ASSIGN_OR_RETURN(dialer, NewTlsDialer(tls));
  }
  return BlockingGrpcCall().Run(url, request, dialer.get());
}

}  // namespace mainstay::net
