// What the parts of a Link (link.h) have in common. These parts are its streams and its requests.
//
// Threads     Everything here is used only on the "peer" event loop.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "member/transport/link_context.h"
#include "member/transport/url_picker.h"

namespace mainstay::transport {

// Receives the events of the connections to and from one peer. Link implements this interface.
class LinkEvents {
 public:
  virtual ~LinkEvents() = default;
  // Reports that a stream has been established. `what` names the stream type for the log.
  // `field` is the name of the log field for `what`, which differs for readers and writers.
  virtual void OnStreamUp(const char* field, const char* what) = 0;
  // Reports that a stream has ended. It is called once for each OnStreamUp().
  virtual void OnStreamDown(const char* field, const char* what, const std::string& reason) = 0;
  virtual void OnSent(size_t bytes) = 0;
  // Reports that outgoing messages may have been lost. `count` is the number of messages dropped
  // from the queue. It excludes messages lost in a broken connection, so it can be 0.
  virtual void OnDropped(size_t count) = 0;
  // Delivers the Raft messages that were decoded from a stream's latest input. `bytes` is the size
  // of that input, for metrics.
  virtual void OnMessages(Channel channel, std::vector<raft::Message> messages, size_t bytes) = 0;
  // Reports that the connection for a stream was refused.
  virtual void OnRefused() = 0;
};

// A Link as its parts see it. The Link outlives them, and may change `urls` at any time.
struct LinkRef {
  const LinkContext& context;
  MemberId remote;
  UrlPicker& urls;
  LinkEvents& events;
};

// The base of a part that sends one request at a time and expects a short response. It collects the
// status and the start of the body, which the part then reads in OnEnd().
class Requester : public net::ResponseSink {
 public:
  // Only `body_bytes_max` bytes of a body are kept. That is enough for an error text, and a peer
  // cannot use up memory with a long response.
  explicit Requester(LinkRef link, size_t body_bytes_max = 1024)
      : link_(link), body_bytes_max_(body_bytes_max) {}

  void OnHead(int status, const net::Headers&) override { status_ = status; }
  void OnBody(std::string_view bytes) override {
    body_.append(bytes.substr(0, body_bytes_max_ - body_.size()));
  }

 protected:
  // Sends `request` to `url`, and forgets the previous request.
  void Start(net::Client& client, net::Url url, net::ClientRequest request) {
    url_ = std::move(url);
    status_ = 0;
    body_.clear();
    exchange_ = client.Start(url_, std::move(request), *this);
  }

  const LinkRef link_;
  const size_t body_bytes_max_;
  net::Url url_;
  int status_ = 0;  // It is 0 until the response arrives.
  std::string body_;
  std::unique_ptr<net::Exchange> exchange_;
};

}  // namespace mainstay::transport
