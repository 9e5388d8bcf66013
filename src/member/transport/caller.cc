#include "member/transport/caller.h"

#include <future>
#include <utility>

#include "base/common/mutex.h"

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
               Done done)
      : loop_(loop),
        client_(client),
        urls_(std::move(urls)),
        call_(std::move(call)),
        headers_(std::move(headers)),
        deadline_(loop.clock().Now() + timeout),
        done_(std::move(done)) {
    TryNext();
  }

  void OnHead(int status, const net::Headers& headers) override {
    response_.response.status = status;
    response_.response.content_type = headers.Get("content-type");
    response_.cluster = ClusterId(ParseMemberId(headers.Get("x-etcd-cluster-id")).value());
  }

  void OnBody(std::string_view bytes) override {
    // The response is collected in memory, so a faulty peer must not be able to send an endless
    // one.
    if (response_.response.body.size() + bytes.size() <= kCallResponseBytesMax) {
      response_.response.body.append(bytes);
      return;
    }
    exchange_ = nullptr;
    std::exchange(done_, nullptr)(ResourceExhausted("the response is too large"));
  }

  void OnEnd(const net::Ended& ended) override {
    if (ended.ok()) {
      return std::exchange(done_, nullptr)(std::move(response_));
    }
    // Try another URL only if the request cannot have arrived. A call may not be safe to execute
    // twice.
    if (ended.never_sent() && next_url_ < urls_.size()) {
      return TryNext();
    }
    std::exchange(done_, nullptr)(ended.kind == net::Ended::Kind::kTimeout
                                      ? absl::DeadlineExceededError(ToAbsl(ended.reason))
                                      : Unavailable(ended.reason));
  }

  // Moves the `done` callback out of this object, so that the owner can invoke it with an error
  // while the request is still unfinished.
  Done ReleaseDone() { return std::move(done_); }

 private:
  void TryNext() {
    net::ClientRequest request{.method = call_.method, .path = call_.path, .headers = headers_};
    if (!call_.content_type.empty()) {
      request.headers.emplace_back("Content-Type", call_.content_type);
    }
    if (!call_.authorization.empty()) {
      request.headers.emplace_back("Authorization", call_.authorization);
    }
    request.body.Append(Buffer::Copy(call_.body));
    // All URLs share one deadline, so that trying another does not extend the caller's timeout.
    request.timeout = std::max<std::chrono::nanoseconds>(deadline_ - loop_.clock().Now(), {});
    // Keep the connection, so that the next call needs no TLS handshake.
    request.reuse = true;
    response_ = {};
    exchange_ = client_.Start(urls_[next_url_++], std::move(request), *this);
  }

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

Caller::Caller(const LinkContext& context, net::ConnectionLimit* connections)
    : context_(context), connections_(connections) {}

Caller::~Caller() {
  // Fail each unfinished request. The loop terminates because each request's callback removes the
  // request from calls_.
  while (!calls_.empty()) {
    calls_.begin()->second->ReleaseDone()(Unavailable("the member has stopped"));
  }
}

void Caller::SendCall(MemberId to,
                      std::vector<net::Url> urls,
                      Call call,
                      std::chrono::nanoseconds timeout,
                      CallDone done) {
  // Calls to a peer that hangs stay open until their timeouts. The limit keeps them from piling up.
  if (urls.empty() || calls_.size() >= kCallsMax) {
    return done(urls.empty() ? Unavailable("no such member") : Unavailable("too many calls"));
  }
  // A member of another lineage has other data, so its answers would be wrong for this cluster. The
  // exceptions are the calls with which members compare their lineages. Without those, a refusal
  // could never be lifted.
  if (context_.host.Refuses(to) && !IsServedToAnyLineage(call.path)) {
    return done(
        WithCause(Unavailable("the member belongs to another lineage"), Cause::kOtherLineage));
  }
  // A flood of calls must not use up the file descriptors that the WAL and the store need.
  net::ConnectionLimit::Slot slot;
  if (connections_ != nullptr) {
    slot = connections_->Acquire(net::ConnectionKind::kOutgoing);
    if (slot == nullptr) {
      return done(Unavailable("too many connections for the limit on open files"));
    }
  }
  const uint64_t id = ++last_;
  calls_[id] = std::make_unique<OutgoingCall>(
      context_.loop, context_.posts, std::move(urls), std::move(call), context_.HeadersFor(to),
      timeout,
      [this, id, slot = std::move(slot),
       done = std::move(done)](StatusOr<UrlResponse> response) mutable {
        // Remove the finished request from calls_ before invoking `done`, because `done` may start
        // another request. The local variable keeps the finished request alive until `done` has
        // returned.
        const std::unique_ptr<OutgoingCall> call_over = std::move(calls_[id]);
        calls_.erase(id);
        if (response.ok()) {
          done(std::move(response->response));
        } else {
          done(response.status());
        }
      });
}

StatusOr<UrlResponse> CallUrl(const std::string& url,
                              const Call& call,
                              const net::ClientTlsOptions& tls,
                              std::chrono::nanoseconds timeout,
                              const std::string& source_ip) {
  MS_ASSIGN_OR_RETURN(const net::Url parsed, net::ParseUrl(url));
  std::unique_ptr<net::TlsDialer> dialer;
  if (parsed.tls) {
    MS_ASSIGN_OR_RETURN(dialer, net::NewTlsDialer(tls));
  }
  std::unique_ptr<net::Client> client;
  std::unique_ptr<OutgoingCall> outgoing;
  std::promise<StatusOr<UrlResponse>> response;
  // The loop is declared last, so that its thread ends before the variables above are destroyed.
  net::Loop loop("call", SystemClock());
  MS_RETURN_IF_ERROR(loop.Start());
  const auto finish = [&](StatusOr<UrlResponse> result) {
    // This callback runs inside the HTTP client, so it must not destroy the client. Post the
    // cleanup to run after the callback has returned.
    loop.Post([&, result = std::move(result)]() mutable {
      outgoing = nullptr;
      client = nullptr;
      response.set_value(std::move(result));
    });
  };
  loop.Post([&] {
    client = std::make_unique<net::Client>(loop, net::ClientOptions{.tls = dialer.get(),
                                                                    .dial_timeout = timeout,
                                                                    .timeout_per_step = true,
                                                                    .source_ip = source_ip});
    outgoing = std::make_unique<OutgoingCall>(loop, *client, std::vector{parsed}, call,
                                              RequestHeaders{}, timeout, finish);
  });
  return response.get_future().get();
}

}  // namespace mainstay::transport
