// backup::BlockingHttp is a synchronous HTTP client for the S3 target. It wraps the asynchronous
// net::Client and blocks the caller until the response is complete.
//
// Threads     The class is not thread-safe. The first call starts an event loop thread, which
//             inherits the caller's priority.
// Errors      Call() returns Unavailable if no complete response arrives, or the error of its
//             WorkControl if it is canceled.
#pragma once

#include <future>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "member/backup/target.h"
#include "net/client/client.h"

namespace mainstay::backup {

struct HttpResponse {
  int status = 0;
  std::string etag;
  std::string body;
};

class BlockingHttp : private net::ResponseSink {
 public:
  BlockingHttp(net::Url url, std::unique_ptr<net::TlsDialer> tls)
      : url_(std::move(url)), tls_(std::move(tls)) {}
  ~BlockingHttp() override;

  // Sends `request` and returns the response, whatever its HTTP status. Fails if the body is larger
  // than `body_bytes_max`.
  StatusOr<HttpResponse> Call(net::ClientRequest request,
                              size_t body_bytes_max,
                              const WorkControl& control);

 private:
  void OnHead(int status, const net::Headers& headers) override;
  void OnBody(std::string_view bytes) override;
  void OnEnd(const net::Ended& ended) override;
  void End(Status status);

  const net::Url url_;
  const std::unique_ptr<net::TlsDialer> tls_;
  std::unique_ptr<net::Loop> loop_;

  // During Call(), only the event loop thread uses the fields below. The calling thread may use
  // them again once `done_` is set.
  std::unique_ptr<net::Client> client_;
  std::unique_ptr<net::Exchange> exchange_;
  size_t body_bytes_max_ = 0;
  HttpResponse response_;
  std::promise<Status> done_;
};

}  // namespace mainstay::backup
