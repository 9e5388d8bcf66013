// Lets a pod that waits for a cluster tell pod 0 whether its volume is empty. The pod says so in
// plain HTTP on its peer port, which no member uses yet.
//
// Threads     The main thread uses these. A VolumeNotice responds on a thread of its own.
#pragma once

#include <chrono>
#include <memory>
#include <string>

#include "base/common/status.h"
#include "net/server/server.h"

namespace mainstay::cmd {

class VolumeNotice : public net::Handler {
 public:
  // Responds at the pod's `peer_url` until the result is destroyed.
  static StatusOr<std::unique_ptr<VolumeNotice>> Serve(const std::string& peer_url, bool is_empty);
  // Returns true if the pod at `peer_url` says that it is empty, false for any other response, and
  // an error if there is none.
  static StatusOr<bool> SaysEmpty(const std::string& peer_url, std::chrono::nanoseconds timeout);

 private:
  std::unique_ptr<net::StreamSink> OnRequest(net::Stream& stream) override;

  std::string text_;
  net::Server server_{{.loops = 1, .name = "notice"}, SystemClock()};
};

}  // namespace mainstay::cmd
