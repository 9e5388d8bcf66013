// StreamReader opens one of the two streams on which a peer's Raft messages arrive, and reconnects
// whenever that stream breaks. In rafthttp, the member that receives the messages opens the stream.
// It sends a GET request, and the messages arrive in a response body that never ends.
//
// The times come from LinkTimes (link_context.h). `heartbeat` is the interval of this member's
// keepalive frames and silence checks, normally 1/8 of the election timeout. `silence` is 7/8 of
// the election timeout, and `read` is --raft-read-timeout, which is 5 s by default. An election
// timeout below 200 ms counts as 200 ms here, or scheduling delays would look like silence.
//
// Threads     All methods run on the "peer" event loop.
// Errors      A broken stream is reopened immediately, and then with delays that grow up to
//             kRedialMax. A silent stream counts as down and is replaced. It is still read until
//             LinkTimes::read has passed, so a short interruption loses no messages.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/common/backoff.h"
#include "member/transport/link_part.h"
#include "member/transport/stream_codec.h"
#include "member/transport/stream_writer.h"
#include "net/client/client.h"

namespace mainstay::transport {

class StreamReader {
 public:
  // Starts connecting to the peer.
  StreamReader(LinkRef link, StreamType type);
  ~StreamReader();
  // Connects immediately, unless the stream is already up. The Link calls this when the peer's URLs
  // change.
  void Dial();
  // Resets the backoff, and reconnects immediately unless there is a connection. The Link calls
  // this when the peer has connected to this member, which suggests that an earlier problem is
  // over.
  void ResetBackoff();
  // Returns true while the stream is open and has not timed out.
  bool up() const;
  // Must be called at the interval LinkTimes::heartbeat. Silence is measured by counting these
  // calls, so that a pause of this process does not count against the peer.
  void CheckSilence();
  // Returns the receiver of the running request's response, or null. Tests feed it directly.
  net::ResponseSink* sink();

 private:
  struct Request;
  void OnHead(int status, const net::Headers& headers);
  void OnBody(Request& request, std::string_view bytes);
  void OnEnd(Request& request, const net::Ended& ended);
  void Refused(int status, const std::string& text);
  void Lost(Request& request, const std::string& reason);
  void DialAfter(std::chrono::nanoseconds delay);

  const LinkRef link_;
  const StreamType type_;

  std::unique_ptr<Request> current_;   // The stream that is open or being opened, or null.
  std::unique_ptr<Request> replaced_;  // An open stream that went silent, or null.
  MonoTime up_since_{};
  MonoTime checked_at_ = link_.context.loop.now();
  MonoTime starved_until_{};  // Until then, this process or the peer counts as starved.
  // How long to wait before reconnecting if the current connection fails. The first pauses are
  // short, so that a single broken connection costs little. They grow, so that a dead peer is not
  // dialed in a busy loop.
  Backoff redials_{std::chrono::milliseconds(5), kRedialMax, Backoff::FirstRetry::kAtOnce};
  std::string logged_;  // The last error that was logged, to avoid repeating it.
  // The pauses after HTTP errors grow to seconds, because a rejection can last until an operator
  // acts.
  Backoff refusals_{net::kRejectionPauseMin, net::kRejectionPauseMax};
  net::LoopTimer redial_;
};

}  // namespace mainstay::transport
