// Calls to members: plain HTTP exchanges beside the Raft messages.
//
// Threads  The loop's.
// Limits   kCallsMax at a time; an answer of kCallAnswerMax.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "member/transport/link_context.h"
#include "member/transport/network.h"

namespace mainstay::transport {

// One call, sent to the first of `urls` that can be reached.
class OutgoingCall : public net::ResponseSink {
 public:
  using Done = absl::AnyInvocable<void(StatusOr<UrlResponse>)>;
  // `done` is called once, later, and may destroy this. It is not called after destruction.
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
  // Returns the callback, for a call that is destroyed before its end.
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
  UrlResponse answer_;
  std::unique_ptr<net::Exchange> exchange_;
};

// The calls of one member that are under way.
class Caller {
 public:
  // Each call takes a slot of `connections`, unless that is null.
  Caller(const LinkContext& context, net::ConnectionLimit* connections)
      : context_(context), connections_(connections) {}
  Caller(const Caller&) = delete;
  Caller& operator=(const Caller&) = delete;
  // Ends open calls with Unavailable.
  ~Caller();
  void Ask(MemberId to,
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
