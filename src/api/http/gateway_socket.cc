#include "api/http/gateway_socket.h"

#include <string>
#include <utility>

#include "api/http/exchange.h"
#include "api/http/gateway.h"
#include "api/http/websocket.h"
#include "base/common/http_status.h"
#include "base/common/limits.h"
#include "base/common/text.h"
#include "net/grpc/grpc.h"

namespace mainstay::http {
namespace {

constexpr std::string_view kProtocolField = "sec-websocket-protocol";

// Returns the value of the cookie "token". If there is no such cookie, the result's data() is null.
std::string_view TokenCookie(const net::Headers& headers) {
  constexpr std::string_view kName = "token=";
  for (size_t i = 0; i < headers.size(); ++i) {
    auto [key, list] = headers.at(i);
    while (key == "cookie" && !list.empty()) {
      const size_t end = list.find(';');
      const std::string_view cookie = Trim(list.substr(0, end));
      if (cookie.substr(0, kName.size()) == kName) {
        return cookie.substr(kName.size());
      }
      list = end == std::string_view::npos ? std::string_view() : list.substr(end + 1);
    }
  }
  return {};
}

// Connects a WebSocket to the JSON gateway. As a net::StreamSink, this class receives the client's
// frames. As a net::Stream, it receives the gateway's response, and sends that response to the
// client in frames.
class GatewaySocket : public net::StreamSink, public net::Stream {
 public:
  GatewaySocket(net::Stream& outer, size_t message_bytes_max, std::string_view path)
      : outer_(&outer),
        reader_(message_bytes_max,
                {.on_message = [this](std::string_view message) { OnMessage(message); },
                 .on_ping = [this](std::string_view payload) { OnPing(payload); },
                 .on_close = [this](std::string_view payload) { OnClose(payload); },
                 .on_error = [this](CloseCode why) { CloseWith(CloseFrame(why)); }}) {
    head_ = SocketRequest(outer.head(), path);
    peer_ = &outer.peer();
    loop_ = &outer.loop();
  }

  void Start(api::Services& services, api::Loop& loop) {
    const net::Headers& headers = outer_->head().headers;
    const std::string accept = AcceptKey(headers.Get("sec-websocket-key"));
    net::FieldList fields = {
        {"upgrade", "websocket"}, {"connection", "Upgrade"}, {"sec-websocket-accept", accept}};
    if (headers.Get(kProtocolField).substr(0, 6) == "Bearer") {
      fields.emplace_back(kProtocolField, "Bearer");
    }
    outer_->SendHead(kHttpSwitchingProtocols, fields);
    inner_ = StartGateway(services, loop, std::make_shared<Exchange>(*this), head_.path);
  }

  // ---- net::StreamSink methods, which the client's connection calls.
  void OnBody(Buffer data) override { reader_.Add(data.view()); }
  void OnEnd() override {}  // A WebSocket has no end of body. It ends when the connection closes.
  void OnWritten(size_t bytes) override {
    if (inner_ != nullptr && !closed_) {
      inner_->OnWritten(bytes);
    }
    if (output_full_ && outer_ != nullptr && outer_->unsent_bytes() <= net::kUnsentPauseBytes / 2) {
      output_full_ = false;
      Throttle();
    }
  }
  size_t held_bytes() const override {
    return reader_.held_bytes() + head_.headers.bytes() + line_.capacity() +
           (inner_ != nullptr ? inner_->held_bytes() : 0);
  }
  bool mid_message() const override { return reader_.held_bytes() > 0 || mid_document(); }
  bool open_ended() const override { return true; }
  void OnClosed() override {
    outer_ = nullptr;
    Cancel();
  }

  // ---- net::Stream methods, through which the JSON gateway writes its HTTP response.
  // SendHead() does nothing, because a WebSocket cannot carry an HTTP status or header fields.
  void SendHead(int, const net::FieldList&) override {}
  void SendBody(BufferChain body) override {
    line_ += body.Flatten().view();
    size_t at = 0;
    for (size_t end; (end = line_.find('\n', at)) != std::string::npos; at = end + 1) {
      SendText(std::string_view(line_).substr(at, end - at));
    }
    line_.substr(at).swap(line_);
    // A large watch response arrives in parts, and the next part waits until this one is written.
    constexpr size_t kPartialLineBytesMax = 16 << 10;
    if (line_.size() > kPartialLineBytesMax) {
      SendText(std::exchange(line_, {}), /*final=*/false);
    }
  }
  void End(const net::FieldList&) override {
    SendText(std::exchange(line_, {}));
    CloseWith(CloseFrame(CloseCode::kNormal));
  }
  void RespondHeadOnly(int, const net::FieldList&) override {
    CloseWith(CloseFrame(CloseCode::kNormal));
  }
  void Reset(uint32_t http2_error) override {
    if (outer_ != nullptr) {
      outer_->Reset(http2_error);
    }
  }
  size_t unsent_bytes() const override { return outer_ != nullptr ? outer_->unsent_bytes() : 0; }
  bool Reserve(size_t bytes) override { return outer_ != nullptr && outer_->Reserve(bytes); }
  void WhenPermitted(absl::AnyInvocable<void()> produce) override {
    if (outer_ != nullptr) {
      outer_->WhenPermitted(std::move(produce));
    }
  }
  bool scarce() const override { return outer_ != nullptr && outer_->scarce(); }
  void SetInputPaused(bool paused) override {
    inner_paused_ = paused;
    Throttle();
  }

 private:
  // Returns true if complete messages have carried only the beginning of a JSON document.
  bool mid_document() const { return received_any_ && !closed_ && inner_->mid_message(); }
  void OnMessage(std::string_view message) {
    received_any_ = true;
    inner_->OnBody(Buffer::Copy(message));
    // Add a newline, so that a number or literal at the end of this message does not merge with the
    // next message.
    if (!closed_) {
      inner_->OnBody(Buffer::Static("\n"));
    }
  }
  void OnPing(std::string_view payload) { SendFrame(SocketOpcode::kPong, payload); }
  void OnClose(std::string_view payload) {
    // Echo the client's close code, if it sent one.
    const std::string_view code = payload.substr(0, 2);
    CloseWith(FrameHead(SocketOpcode::kClose, code.size()) + std::string(code));
  }

  void SendText(std::string_view text, bool final = true) {
    if (std::exchange(in_message_, !final)) {
      SendFrame(SocketOpcode::kContinuation, text, final);
    } else if (!text.empty()) {
      SendFrame(SocketOpcode::kText, text, final);
    }
  }
  void SendFrame(SocketOpcode opcode, std::string_view payload, bool final = true) {
    if (outer_ == nullptr || closed_) {
      return;
    }
    BufferChain frame(Buffer::Copy(FrameHead(opcode, payload.size(), final)));
    if (!payload.empty()) {
      frame.Append(CopyInPieces(payload));
    }
    outer_->SendBody(std::move(frame));
    if (!output_full_ && outer_->unsent_bytes() > net::kUnsentPauseBytes) {
      output_full_ = true;
      Throttle();
    }
  }
  void Throttle() {
    const bool pause = inner_paused_ || output_full_;
    if (outer_ != nullptr && !closed_ && pause != paused_) {
      paused_ = pause;
      outer_->SetInputPaused(pause);
    }
  }
  // Sends the close frame `frame` and cancels the call. The connection closes after the frame is
  // written.
  void CloseWith(const std::string& frame) {
    if (std::exchange(closed_, true) || outer_ == nullptr) {
      return;
    }
    reader_.Stop();
    outer_->SendBody(BufferChain(Buffer::Copy(frame)));
    outer_->End();
    Cancel();
  }
  // Cancels the RPC by telling the JSON gateway (`inner_`) that the stream has closed. Repeated
  // calls have no effect. If the gateway rejects the request at once, this method runs before
  // `inner_` is set, and there is nothing to cancel.
  void Cancel() {
    closed_ = true;
    if (inner_ != nullptr && !std::exchange(cancelled_, true)) {
      inner_->OnClosed();
    }
  }

  net::Stream* outer_;
  FrameReader reader_;
  std::unique_ptr<net::StreamSink> inner_;
  // The gateway's response is newline-delimited JSON, and each line becomes one WebSocket message.
  // This buffer holds a partial line until its newline arrives.
  std::string line_;
  bool in_message_ = false;  // True if the beginning of that line has been sent.
  bool inner_paused_ = false, output_full_ = false, paused_ = false;
  bool closed_ = false;  // True after the close frame was sent or the connection was lost.
  bool cancelled_ = false;
  bool received_any_ = false;
};

}  // namespace

net::RequestHead SocketRequest(const net::RequestHead& outer, std::string_view path) {
  constexpr std::string_view kBearer = "Bearer,";
  net::RequestHead head;
  head.method = "POST";
  head.path = path;
  head.query = outer.query;
  head.authority = outer.authority;
  for (const std::string_view name : {"origin", "referer"}) {
    if (outer.headers.Has(name)) {
      head.headers.Add(name, outer.headers.Get(name));
    }
  }
  const std::string_view protocol = outer.headers.Get(kProtocolField);
  const size_t bearer = protocol.find(kBearer);
  if (const std::string_view token = TokenCookie(outer.headers); token.data() != nullptr) {
    head.headers.Add("authorization", "Bearer " + std::string(token));
  } else if (bearer != std::string_view::npos) {
    head.headers.Add("authorization",
                     "Bearer " + std::string(Trim(protocol.substr(bearer + kBearer.size()))));
  }
  return head;
}

std::unique_ptr<net::StreamSink> StartGatewaySocket(api::Services& services,
                                                    api::Loop& loop,
                                                    net::Stream& stream,
                                                    std::string_view path) {
  if (const int status = CheckHandshake(stream.head()); status != 0) {
    stream.Respond(
        status,
        {{"content-type", "text/plain; charset=utf-8"},
         {"sec-websocket-version", "13"},
         {"x-content-type-options", "nosniff"}},
        Buffer::Static(status == kHttpMethodNotAllowed ? "Method Not Allowed\n" : "Bad Request\n"));
    return std::make_unique<net::DiscardingSink>();
  }
  const size_t message_max = 2 * (services.options().request_bytes_max + kGrpcOverheadBytes);
  auto socket = std::make_unique<GatewaySocket>(stream, message_max, path);
  socket->Start(services, loop);
  return socket;
}

}  // namespace mainstay::http
