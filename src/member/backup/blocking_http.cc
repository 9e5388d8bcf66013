#include "member/backup/blocking_http.h"

#include <chrono>
#include <csignal>
#include <future>
#include <memory>
#include <string_view>
#include <utility>

#include "fmt/format.h"

namespace mainstay::backup {

BlockingHttp::~BlockingHttp() {
  if (loop_ == nullptr) {
    return;
  }
  std::promise<Status> closed;
  const std::future<Status> result = closed.get_future();
  loop_->Post([&] {
    client_.reset();
    closed.set_value(absl::OkStatus());
  });
  result.wait();
  loop_->Stop();
}

StatusOr<HttpResponse> BlockingHttp::Call(net::ClientRequest request,
                                          size_t body_bytes_max,
                                          const WorkControl& control) {
  MS_RETURN_IF_ERROR(control.Check());
  if (loop_ == nullptr) {
    // Ignore SIGPIPE. OpenSSL writes without MSG_NOSIGNAL, so a closed connection would otherwise
    // kill the process.
    std::signal(SIGPIPE, SIG_IGN);
    auto loop = std::make_unique<net::Loop>("backup-io", SystemClock());
    MS_RETURN_IF_ERROR(loop->Start());
    loop_ = std::move(loop);
  }
  std::promise<Status> done;
  std::future<Status> result = done.get_future();
  loop_->Post([&] {
    if (client_ == nullptr) {
      constexpr std::chrono::seconds kWait(10);
      client_ =
          std::make_unique<net::Client>(*loop_, net::ClientOptions{.tls = tls_.get(),
                                                                   .dial_timeout = kWait,
                                                                   .handshake_timeout = kWait,
                                                                   .idle_timeout = kWait,
                                                                   .unacked_timeout = 3 * kWait});
    }
    done_ = std::move(done);
    response_ = {};
    body_bytes_max_ = body_bytes_max;
    // Reset the client's reconnect backoff, because the caller already waits between its retries.
    client_->ResetBackoff(url_);
    exchange_ = client_->Start(url_, std::move(request), *this);
  });
  while (result.wait_for(kControlCheckPeriod) != std::future_status::ready) {
    if (const Status wanted = control.Check(); !wanted.ok()) {
      loop_->Post([this, wanted] { End(wanted); });
      break;
    }
  }
  MS_RETURN_IF_ERROR(result.get());
  return std::move(response_);
}

void BlockingHttp::OnHead(int status, const net::Headers& headers) {
  response_.status = status;
  response_.etag = headers.Get("etag");
}

void BlockingHttp::OnBody(std::string_view bytes) {
  if (response_.body.size() + bytes.size() > body_bytes_max_) {
    return End(Unavailable(
        fmt::format("{} responded with more than {} bytes", url_.text, body_bytes_max_)));
  }
  response_.body += bytes;
}

void BlockingHttp::OnEnd(const net::Ended& ended) {
  End(ended.ok() ? absl::OkStatus() : Unavailable(url_.text + ": " + ended.reason));
}

void BlockingHttp::End(Status status) {
  if (exchange_ != nullptr) {
    exchange_.reset();
    done_.set_value(std::move(status));
  }
}

}  // namespace mainstay::backup
