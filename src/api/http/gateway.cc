#include "api/http/gateway.h"

#include <algorithm>
#include <cctype>
#include <optional>
#include <string>
#include <utility>

#include "absl/strings/numbers.h"

#include "api/http/json.h"
#include "api/http/json_scan.h"
#include "api/rpc/errors.h"
#include "api/rpc/request_fields.h"
#include "base/common/http_status.h"
#include "base/common/json_writer.h"
#include "base/common/limits.h"
#include "net/grpc/grpc.h"

namespace mainstay::http {
namespace {

using api::Code;
using api::GrpcStatus;
using api::MethodType;

constexpr std::string_view kMetadataPrefix = "grpc-metadata-";
constexpr std::string_view kGatewayHeaderPrefix = "grpcgateway-";

void RespondStatus(Exchange& exchange, Code code, std::string_view message) {
  net::FieldList fields = {{"content-type", kJson}};
  if (code == Code::kUnauthenticated) {
    fields.emplace_back("www-authenticate", message);
  }
  exchange.Respond(HttpStatus(code), fields, StatusJson(code, message));
}

class GatewaySink;

// Implements api::Call on top of an HTTP exchange, and converts the response messages to JSON.
class GatewayCall : public api::Call {
 public:
  GatewayCall(api::Loop& loop, const api::Method& method, ExchangePtr exchange)
      : Call(loop, method, exchange->stream().peer()), exchange_(std::move(exchange)) {}

  std::optional<std::string_view> Metadata(std::string_view key) const override;
  std::string_view client_address() const override {
    return exchange_->alive() ? std::string_view(exchange_->stream().peer().address)
                              : std::string_view();
  }
  std::optional<std::string_view> certificate_name() const override { return std::nullopt; }
  void SetInputPaused(bool paused) override {
    handler_full_ = paused;
    Throttle();
  }
  net::ResponseMemory& memory() override {
    const bool paced = is_range() || method().type == MethodType::kServerStream;
    return paced && exchange_->alive() ? exchange_->stream() : Call::memory();
  }
  bool input_paused() const { return handler_full_ || output_full_; }
  // Sets the GatewaySink that is notified when the paused input resumes. The GatewaySink passes
  // null when it is destroyed.
  void set_sink(GatewaySink* sink) { sink_ = sink; }
  // Ends the call because of invalid JSON. As in etcd, the error has the form of a unary call's.
  void RefuseJson(std::string_view why) {
    invalid_json_ = true;
    Finish({Code::kInvalidArgument, std::string(why)});
  }
  void Deliver(Buffer request) {
    delivered_bytes_ += request.size();
    Incoming(std::move(request));
  }
  // Returns the total size of the request messages that the handler has received since its last
  // response. These messages count as memory in use, because the handler may still hold them.
  size_t delivered_bytes() const { return delivered_bytes_; }
  void OnOutputWritten() {
    if (written_ > 0 && exchange_->alive() && exchange_->stream().unsent_bytes() == 0) {
      Written(std::exchange(written_, 0));
      output_full_ = false;
      Throttle();
    }
  }

 protected:
  void DoSend(BufferChain message) override {
    delivered_bytes_ = 0;
    if (unary()) {
      response_ = std::move(message);
    } else {
      message_bytes_ = message_left_ = message.size();
      WritePart(message.Flatten().view());
    }
  }
  void DoSendBegin(uint64_t length) override {
    if (!unary() || is_range()) {
      message_bytes_ = message_left_ = length;
      return;
    }
    // Reserve memory for the JSON form of the message. It is about a third larger than the message,
    // because keys and values are encoded in base64.
    if (length > loop().services().server().options().budgets.json_response_bytes ||
        !DoReserve(length / 3 * 4)) {
      Finish(api::ToStatus(Error::kOverloaded));
    }
  }
  void DoSendPart(BufferChain part) override {
    if (!unary() || is_range()) {
      return WritePart(part.Flatten().view());
    }
    const size_t bytes = part.size();
    response_.Append(std::move(part));
    // Only buffer this part, because a message can be converted to JSON only as a whole. Still
    // report the part as written, or the handler would never send the next one. Use Post() to avoid
    // reentering the handler.
    loop().Post([self = shared_from_this(), bytes] { self->Written(bytes); });
  }
  void DoFinish(const GrpcStatus& status) override {
    if (started_ || !(unary() || invalid_json_)) {
      return EndStream(status);
    }
    // Count the time from here on, including the JSON conversion below, as sending time. The log
    // line for a slow request reports that time separately.
    trace().Lap(std::exchange(trace().works_on, api::CallPhase::kSending),
                loop().services().clock().Now());
    BufferChain response = std::exchange(response_, {});
    if (!status.ok()) {
      return RespondStatus(*exchange_, status.code, status.message);
    }
    const Buffer message = std::exchange(response, {}).Flatten();
    StatusOr<std::string> json = BytesToJson(method().response_type, message.view());
    if (!json.ok()) {
      return RespondStatus(*exchange_, Code::kInternal, Message(json.status()));
    }
    if (!DoReserve(json->size())) {
      const GrpcStatus failure = ForClient(api::ToStatus(Error::kOverloaded));
      return RespondStatus(*exchange_, failure.code, failure.message);
    }
    exchange_->Respond(
        kHttpOk, {{"content-type", kJson}, {"grpc-metadata-content-type", "application/grpc"}},
        *json);
  }
  void DoFinishUnread(const GrpcStatus& status) override {
    if (exchange_->alive() && exchange_->stream().unsent_bytes() > 0) {
      return exchange_->Reset();
    }
    DoFinish(status);
  }

 private:
  bool unary() const { return method().type == MethodType::kUnary; }
  bool is_range() const { return method().name == "Range"; }
  bool DoReserve(size_t bytes) override {
    return exchange_->alive() && exchange_->stream().Reserve(bytes);
  }
  // Writes the next part of a message, which is usually the whole message. Only a watch and a Range
  // send several parts. Each of them has one list of events or key-values, and these lists are joined.
  void WritePart(std::string_view bytes) {
    StatusOr<std::string> json = BytesToJson(method().response_type, bytes);
    if (!json.ok()) {
      return Finish({Code::kInternal, std::string(Message(json.status()))});
    }
    StartStream();
    written_ += bytes.size();
    std::string text =
        unary() ? *std::move(json) : JsonObject().Add("result", RawJson{*json}).Finish();
    if (message_left_ < message_bytes_) {
      text.replace(0, text.find('[') + 1, ",");
    }
    message_left_ -= bytes.size();
    if (message_left_ == 0) {
      text += unary() ? "" : "\n";
    } else {
      text.resize(text.rfind(']'));
    }
    exchange_->Write(CopyInPieces(text));
    if (exchange_->alive() && exchange_->stream().unsent_bytes() > net::kUnsentPauseBytes) {
      output_full_ = true;
      Throttle();
    }
  }
  // Pauses or resumes reading from the HTTP stream, according to input_paused(). On resuming, it
  // also lets `sink_` process the input that was buffered during the pause.
  void Throttle();
  void StartStream() {
    if (!std::exchange(started_, true)) {
      exchange_->Start(
          kHttpOk, {{"content-type", kJson}, {"grpc-metadata-content-type", "application/grpc"}});
    }
  }
  void EndStream(const GrpcStatus& status) {
    if (message_left_ > 0 && message_left_ < message_bytes_) {
      return exchange_->Reset();
    }
    if (status.ok()) {
      StartStream();
      return exchange_->End();
    }
    const std::string error =
        JsonObject().Add("error", RawJson{StatusJson(status.code, status.message)}).Finish() + "\n";
    if (!started_) {
      return exchange_->Respond(HttpStatus(status.code), {{"content-type", kJson}}, error);
    }
    exchange_->Write(BufferChain(Buffer::Copy(error)));
    exchange_->End();
  }

  const ExchangePtr exchange_;
  BufferChain response_;
  // The size of a streaming call's current message, and how much of it is still to come.
  uint64_t message_bytes_ = 0, message_left_ = 0;
  size_t delivered_bytes_ = 0;
  bool started_ = false;
  bool invalid_json_ = false;
  // Size in protobuf bytes of the responses that were sent but not yet reported to the handler as
  // written. The connection reports its progress in JSON bytes, which cannot be converted to
  // protobuf bytes. OnOutputWritten() therefore waits until all output is written, and then reports
  // this whole size.
  size_t written_ = 0;
  GatewaySink* sink_ = nullptr;
  bool handler_full_ = false, output_full_ = false, paused_ = false;
};

std::optional<std::string_view> GatewayCall::Metadata(std::string_view key) const {
  if (!exchange_->alive()) {
    return std::nullopt;
  }
  const net::Headers& headers = exchange_->head().headers;
  std::string name;
  if (key == "authorization") {
    name = key;
  } else if (key.substr(0, kGatewayHeaderPrefix.size()) == kGatewayHeaderPrefix) {
    name = key.substr(kGatewayHeaderPrefix.size());
  } else {
    name = std::string(kMetadataPrefix) + std::string(key);
  }
  const std::string_view value = headers.Get(name);
  return value.data() == nullptr ? std::nullopt : std::optional(value);
}

// Receives the body of a gateway request, splits it into JSON documents, and delivers each document
// to the call as a protobuf message.
class GatewaySink : public net::StreamSink {
 public:
  GatewaySink(api::Services& services, std::shared_ptr<GatewayCall> call, ExchangePtr exchange)
      : receive_bytes_max_(services.options().request_bytes_max + kGrpcOverheadBytes),
        fields_max_(api::RequestFieldsMax(services.options().txn_ops_max)),
        splitter_(2 * receive_bytes_max_),
        call_(std::move(call)),
        exchange_(std::move(exchange)) {
    call_->set_sink(this);
  }
  ~GatewaySink() override {
    call_->set_sink(nullptr);
    call_->Release();
  }

  void OnBody(Buffer data) override {
    if (!refused_ && !call_->ended() && Wanted()) {
      splitter_.Add(data.view());
      Feed();
    }
  }
  void OnEnd() override {
    complete_ = true;
    if (!call_->input_paused()) {
      HalfClose();
    }
  }
  void OnHangup() override { call_->Abandon(); }
  void OnWritten(size_t) override { call_->OnOutputWritten(); }
  size_t held_bytes() const override { return splitter_.held_bytes() + call_->delivered_bytes(); }
  bool mid_message() const override { return bidi() ? !refused_ && splitter_.pending() : !fed_; }
  bool open_ended() const override {
    const std::string_view name = call_->method().name;
    return name == "Watch" || name == "Observe" || name == "Lock" || name == "Campaign";
  }
  void OnClosed() override {
    exchange_->Detach();
    call_->Gone(Code::kCancelled);
  }
  // Processes the input that was buffered while the call's input was paused.
  void ResumeInput() {
    Feed();
    if (complete_ && !call_->input_paused()) {
      HalfClose();
    }
  }

 private:
  void HalfClose() {
    if (call_->ended() || std::exchange(half_closed_, true)) {
      return;
    }
    if (const std::optional<std::string> document = splitter_.End()) {
      OnDocument(*document);
    } else if (splitter_.pending() && Wanted()) {
      return Refuse("unexpected EOF");
    }
    if (!call_->ended() && !bidi() && !fed_) {
      Message("");
    }
    call_->HalfClosed();
  }
  void Feed() {
    while (!call_->ended() && !call_->input_paused() && Wanted()) {
      std::optional<std::string> document = splitter_.Next();
      if (!document.has_value()) {
        break;
      }
      OnDocument(*document);
    }
    if (!call_->ended() && !splitter_.error().empty() && Wanted()) {
      Refuse(splitter_.error());
    }
    if (!call_->ended() && !call_->input_paused() && splitter_.too_long()) {
      TooLarge(2 * receive_bytes_max_);
    }
    if (exchange_->alive() && !call_->input_paused() && Wanted() && splitter_.pending()) {
      exchange_->stream().MayReceive(ExpectedBytes());
    }
  }
  // Returns the size that the incomplete document may reach. Without a declared length, a document
  // counts as small until it has proved otherwise.
  size_t ExpectedBytes() const {
    constexpr size_t kSmallDocumentBytes = 16 << 10;
    size_t bytes = 0;
    if (!absl::SimpleAtoi(ToAbsl(exchange_->head().headers.Get("content-length")), &bytes)) {
      bytes = splitter_.held_bytes() > kSmallDocumentBytes ? SIZE_MAX : 0;
    }
    return std::min(bytes, 2 * receive_bytes_max_);
  }
  bool bidi() const { return call_->method().type == MethodType::kBidiStream; }
  // Returns true if the call accepts another JSON document from the request body. As in
  // grpc-gateway, a call with a single request uses the first document and ignores the rest.
  bool Wanted() const { return bidi() || !fed_; }
  void OnDocument(std::string_view document) {
    if (Wanted() && !refused_) {
      Message(document);
    }
  }
  // Handles invalid JSON from the client. A call with a single request fails with InvalidArgument.
  // A bidirectional stream instead behaves as if the client had stopped sending, and reports no
  // error, as in grpc-gateway.
  void Refuse(std::string_view why) {
    if (!bidi()) {
      return call_->RefuseJson(why);
    }
    if (!std::exchange(refused_, true)) {
      half_closed_ = true;
      call_->HalfClosed();
    }
  }
  void TooLarge(size_t bytes) {
    call_->Finish({Code::kResourceExhausted, "grpc: received message larger than max (" +
                                                 std::to_string(bytes) + " vs. " +
                                                 std::to_string(receive_bytes_max_) + ")"});
  }
  void Message(std::string_view json) {
    const api::CallPtr call = call_;
    const api::Call::Work work(*call);
    fed_ = true;
    if (exchange_->alive()) {
      exchange_->stream().OnReceived();
    }
    StatusOr<std::string> bytes = JsonToBytes(call_->method().request_type, json, fields_max_);
    if (absl::IsResourceExhausted(bytes.status())) {
      return call_->Finish(api::ToStatus(Error::kTooManyOps));
    }
    if (!bytes.ok()) {
      return Refuse(mainstay::Message(bytes.status()));
    }
    if (bytes->size() > receive_bytes_max_) {
      return TooLarge(bytes->size());
    }
    call_->Deliver(Buffer::Copy(*bytes));
  }

  const size_t receive_bytes_max_;
  const size_t fields_max_;
  DocumentSplitter splitter_;
  const std::shared_ptr<GatewayCall> call_;
  const ExchangePtr exchange_;
  bool fed_ = false;
  bool refused_ = false;
  bool complete_ = false;
  bool half_closed_ = false;
};

void GatewayCall::Throttle() {
  if (std::exchange(paused_, input_paused()) == paused_ || !exchange_->alive()) {
    return;
  }
  exchange_->stream().SetInputPaused(paused_);
  if (!paused_) {
    // Process the buffered input in a separate task. The call's handler may be running right now,
    // and must not receive another message before it returns.
    loop().Post([self = std::static_pointer_cast<GatewayCall>(shared_from_this())] {
      if (self->sink_ != nullptr) {
        self->sink_->ResumeInput();
      }
    });
  }
}

// Applies the "grpc-timeout" header to `call`. If the header is invalid, responds with an error and
// returns false.
bool SetDeadline(GatewayCall& call, Exchange& exchange) {
  const std::string_view text = exchange.head().headers.Get("grpc-timeout");
  if (text.data() == nullptr) {
    return true;
  }
  const std::optional<std::chrono::nanoseconds> timeout = net::ParseGrpcTimeout(text);
  if (!timeout.has_value()) {
    RespondStatus(exchange, Code::kInvalidArgument, "invalid grpc-timeout: " + std::string(text));
    return false;
  }
  call.SetTimeout(*timeout);
  return true;
}

}  // namespace

std::unique_ptr<net::StreamSink> StartGateway(api::Services& services,
                                              api::Loop& loop,
                                              ExchangePtr exchange,
                                              std::string_view path) {
  const api::Method* method = services.methods().FindRoute(path);
  if (method == nullptr) {
    RespondStatus(*exchange, Code::kNotFound, "Not Found");
    return std::make_unique<net::DiscardingSink>();
  }
  if (exchange->head().method != "POST") {
    // As in grpc-gateway, a wrong HTTP method gets status 501 and not 405.
    RespondStatus(*exchange, Code::kUnimplemented, "Method Not Allowed");
    return std::make_unique<net::DiscardingSink>();
  }
  auto call = std::make_shared<GatewayCall>(loop, *method, exchange);
  if (!SetDeadline(*call, *exchange)) {
    return std::make_unique<net::DiscardingSink>();
  }
  services.Begin(call);
  return std::make_unique<GatewaySink>(services, std::move(call), std::move(exchange));
}

}  // namespace mainstay::http
