// StreamReader: dials one of the two streams on which a member's messages come, and keeps it up.
//
// Threads  The loop's.
// Errors   A stream that broke is dialled again at once, then in steps up to every kRedialMax. One
//          that is silent for longer than its member promised is dead, and replaced.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "member/transport/link_context.h"
#include "member/transport/stream_codec.h"
#include "member/transport/stream_writer.h"
#include "member/transport/url_picker.h"
#include "net/client/client.h"

namespace mainstay::transport {

// What a reader tells its link, besides StreamEvents.
class ReaderEvents {
 public:
  virtual ~ReaderEvents() = default;
  virtual void OnMessages(std::vector<raft::Message> messages, size_t bytes) = 0;
  // The connection to `url` was refused.
  virtual void OnRefused(const net::Url& url) = 0;
};

class StreamReader : public net::ResponseSink {
 public:
  // `urls` is the link's, and changes under us.
  StreamReader(const LinkContext& context,
               MemberId remote,
               StreamType type,
               UrlPicker& urls,
               StreamEvents& events,
               ReaderEvents& reader_events);
  ~StreamReader() override = default;
  // Dials now; a stream that is up stays. For when there are other URLs.
  void Dial();
  // Ends the pause between two dials, if there is one.
  void ResetBackoff();
  // True while the stream is open and the member has sent something within its time limit.
  bool up() const { return decoder_ != nullptr; }

  void OnHead(int status, const net::Headers& headers) override;
  void OnBody(std::string_view bytes) override;
  void OnEnd(const net::Ended& ended) override;

 private:
  void Refused(const std::string& text);
  void Lost(const std::string& reason);
  void DialStepwise();
  void DialAfter(std::chrono::nanoseconds delay);
  void Watch();

  const LinkContext& context_;
  const MemberId remote_;
  const StreamType type_;
  UrlPicker& urls_;
  StreamEvents& events_;
  ReaderEvents& reader_events_;

  net::Url url_;  // of the present exchange
  std::unique_ptr<net::Exchange> exchange_;
  int status_ = 0;                          // of its answer; 0: none yet
  std::string refusal_;                     // body of an answer that is no stream
  std::unique_ptr<StreamDecoder> decoder_;  // null while the stream is down
  std::chrono::nanoseconds silence_max_{};
  MonoTime last_received_{};
  MonoTime up_since_{};
  std::chrono::nanoseconds next_step_{};  // until the next dial, if this one fails
  std::string logged_;                    // the last refusal logged, to avoid repeats
  net::Backoff refusals_;
  net::LoopTimer redial_;
  net::LoopTimer watch_;
};

}  // namespace mainstay::transport
