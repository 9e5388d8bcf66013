// backup::BlockingHttp: net::Client for a thread that waits for each answer.
//
// Threads  One at a time. The first call starts a loop, which inherits the caller's priority.
// Errors   Unavailable if no whole answer arrives, or the error of WorkControl.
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

  // ---- the loop's, until `done_` is set
  std::unique_ptr<net::Client> client_;
  std::unique_ptr<net::Exchange> exchange_;
  size_t body_bytes_max_ = 0;
  HttpResponse answer_;
  std::promise<Status> done_;
};

}  // namespace mainstay::backup
