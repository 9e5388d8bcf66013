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

// One unfinished HTTP request to another member. It tries the member's URLs in order until one can
// be reached.
class OutgoingCall : public net::ResponseSink {
 public:
  using Done = absl::AnyInvocable<void(StatusOr<UrlResponse>)>;
  // Starts the request. `done` is called once with the result, after the constructor has returned.
  // `done` may destroy this object. Destroying this object while the request is unfinished cancels
  // the request without calling `done`.
  OutgoingCall(net::Loop& loop,
               net::Client& client,
               std::vector<net::Url> urls,
               Call call,
               RequestHeaders headers,
               std::chrono::nanoseconds timeout,
               Done done);
  ~OutgoingCall() override = default;

  void OnHead(int status, const net::Headers& headers) override;
  void OnBody(std::string_view bytes) override;
  void OnEnd(const net::Ended& ended) override;
  // Moves the `done` callback out of this object, so that the owner can invoke it with an error
  // while the request is still unfinished.
  Done ReleaseDone() { return std::move(done_); }

 private:
  void TryNext();

  net::Loop& loop_;
  net::Client& client_;
  const std::vector<net::Url> urls_;
  const Call call_;
  const RequestHeaders headers_;
  const MonoTime deadline_;
  Done done_;
  size_t next_url_ = 0;
  UrlResponse response_;
  std::unique_ptr<net::Exchange> exchange_;
};

// Sends non-Raft HTTP requests, such as GET /version, to other members. It owns each request until
// the request ends.
class Caller {
 public:
  // `connections` is the process-wide connection limit, or null for no limit. Each request in
  // progress counts as one connection.
  Caller(const LinkContext& context, net::ConnectionLimit* connections)
      : context_(context), connections_(connections) {}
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
