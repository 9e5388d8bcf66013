// Sends calls to other members. A call is an ordinary HTTP request on the peer port that is not a
// Raft message, such as GET /version.
//
// Threads     All methods run on the "peer" event loop.
// Limits      At most kCallsMax calls run at once. A response may have kCallResponseBytesMax bytes.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "member/transport/link_context.h"
#include "member/transport/network.h"

namespace mainstay::transport {

class OutgoingCall;

// Sends non-Raft HTTP requests, such as GET /version, to other members. It owns each request until
// the request ends.
class Caller {
 public:
  // `connections` is the process-wide connection limit, or null for no limit. Each request in
  // progress counts as one connection.
  Caller(const LinkContext& context, net::ConnectionLimit* connections);
  Caller(const Caller&) = delete;
  Caller& operator=(const Caller&) = delete;
  // Fails all unfinished calls with Unavailable.
  ~Caller();
  // Sends the HTTP request `call` to the member `to`, and passes the result to `done`. Fails with
  // Unavailable if too many requests or connections are open, or if Host::Refuses() forbids contact
  // with that member.
  void SendCall(MemberId to,
                std::vector<net::Url> urls,
                Call call,
                std::chrono::nanoseconds timeout,
                CallDone done);

 private:
  const LinkContext& context_;
  net::ConnectionLimit* const connections_;
  uint64_t last_ = 0;
  std::map<uint64_t, std::unique_ptr<OutgoingCall>> calls_;
};

}  // namespace mainstay::transport
