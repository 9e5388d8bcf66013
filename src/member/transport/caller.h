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

// One call in progress. It is sent to the first of `urls` that can be reached.
class OutgoingCall : public net::ResponseSink {
 public:
  using Done = absl::AnyInvocable<void(StatusOr<UrlResponse>)>;
  // Starts the call. `done` is called once, after the constructor has returned, and may destroy
  // this object. Destroying the object first cancels the call without calling `done`.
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
  // Takes back the callback, so that the owner can fail an unfinished call.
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

// Owns all outgoing calls of this member that are in progress.
class Caller {
 public:
  // Each call holds a slot of `connections`, unless that is null.
  Caller(const LinkContext& context, net::ConnectionLimit* connections)
      : context_(context), connections_(connections) {}
  Caller(const Caller&) = delete;
  Caller& operator=(const Caller&) = delete;
  // Fails all unfinished calls with Unavailable.
  ~Caller();
  // Sends `call` to the member `to` at `urls`, and passes the result to `done`. Fails with
  // Unavailable if a limit is reached or the member belongs to another history.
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
