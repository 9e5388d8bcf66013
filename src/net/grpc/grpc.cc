#include "net/grpc/grpc.h"

#include <zlib.h>

#include <algorithm>
#include <array>
#include <cstring>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/http_status.h"
#include "base/common/limits.h"
#include "net/io/block_cache.h"
#include "net/io/in_queue.h"
#include "net/io/loop.h"
#include "net/io/loop_timer.h"

namespace mainstay::net {

std::string PercentEncode(std::string_view text) {
  static constexpr std::string_view kDigits = "0123456789ABCDEF";
  std::string out;
  for (const char c : text) {
    if (c >= ' ' && c <= '~' && c != '%') {
      out.push_back(c);
    } else {
      out.push_back('%');
      out.push_back(kDigits[static_cast<unsigned char>(c) >> 4]);
      out.push_back(kDigits[static_cast<unsigned char>(c) & 15]);
    }
  }
  return out;
}

std::optional<std::chrono::nanoseconds> ParseGrpcTimeout(std::string_view text) {
  // The gRPC protocol allows one to eight digits, followed by a unit letter.
  if (text.size() < 2 || text.size() > 9) {
    return std::nullopt;
  }
  int64_t value = 0;
  for (const char c : text.substr(0, text.size() - 1)) {
    if (c < '0' || c > '9') {
      return std::nullopt;
    }
    value = value * 10 + (c - '0');
  }
  int64_t unit = 0;
  switch (text.back()) {
    case 'H':
      unit = 3600'000'000'000;
      break;
    case 'M':
      unit = 60'000'000'000;
      break;
    case 'S':
      unit = 1'000'000'000;
      break;
    case 'm':
      unit = 1'000'000;
      break;
    case 'u':
      unit = 1000;
      break;
    case 'n':
      unit = 1;
      break;
    default:
      return std::nullopt;
  }
  return std::chrono::nanoseconds(value > INT64_MAX / unit ? INT64_MAX : value * unit);
}

namespace {

struct Inflated {
  Buffer message;
  // On failure, `code` and `error` hold the status that grpc-go returns for the same input.
  GrpcCode code = GrpcCode::kOk;
  std::string error;
};

Inflated NotInflated(std::string_view step, std::string_view why) {
  return {{}, GrpcCode::kInternal, fmt::format("grpc: failed to {}: {}", step, why)};
}

// Converts a zlib failure to the error that grpc-go would return. `in_head` is true if the failure
// occurred in the gzip header, for which grpc-go uses a different text.
Inflated GzipError(const z_stream& z, bool in_head) {
  const std::string_view step = in_head ? "decompress the message" : "read decompressed data";
  if (z.avail_in == 0) {
    return NotInflated(step, "unexpected EOF");
  }
  const std::string_view reason = z.msg != nullptr ? z.msg : "";
  return NotInflated(step, in_head ? "gzip: invalid header"
                           : reason == "incorrect data check" || reason == "incorrect length check"
                               ? "gzip: invalid checksum"
                               : "flate: corrupt input");
}

// Decompresses one gRPC message. Like Go's gzip reader, this function accepts several gzip streams
// that are concatenated.
Inflated Gunzip(std::string_view bytes, size_t bytes_max) {
  z_stream z{};
  if (bytes.empty()) {
    return NotInflated("decompress the message", "EOF");
  }
  if (inflateInit2(&z, 15 + 16) != Z_OK) {
    return {{}, GrpcCode::kResourceExhausted, "grpc: out of memory"};
  }
  constexpr size_t kStep = 16 << 10;
  std::string out;
  Inflated result;
  z.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(bytes.data()));
  z.avail_in = static_cast<uInt>(bytes.size());
  bool in_head = true;
  while (true) {
    std::array<char, kStep> block;
    z.next_out = reinterpret_cast<Bytef*>(block.data());
    z.avail_out = kStep;
    const int rc = inflate(&z, Z_NO_FLUSH);
    out.append(block.data(), kStep - z.avail_out);
    // Track whether zlib is still in the 10-byte gzip header, because GzipError() uses a different
    // text for errors in the header.
    in_head = in_head && z.total_in < 10;
    if (out.size() > bytes_max) {
      result = {
          {},
          GrpcCode::kResourceExhausted,
          fmt::format("grpc: received message after decompression larger than max {}", bytes_max)};
      break;
    }
    if (rc == Z_STREAM_END && z.avail_in == 0) {
      result.message = Buffer::Copy(out);
      break;
    }
    if (rc == Z_STREAM_END) {
      inflateReset(&z);
    } else if (rc != Z_OK) {
      result = GzipError(z, in_head);
      break;
    }
  }
  inflateEnd(&z);
  return result;
}

// A longer content type is not repeated, because queued response headers count toward no budget.
constexpr size_t kContentTypeBytesMax = 64;

// Each gRPC message has a prefix: a one-byte compression flag and a four-byte big-endian length.
constexpr size_t kPrefixBytes = 5;
char* PutPrefix(uint64_t length, char* to) {
  to[0] = 0;
  StoreBE32(to + 1, static_cast<uint32_t>(length));
  return to + kPrefixBytes;
}

// Limits how many bytes an event loop decompresses per iteration, so that compressed requests
// cannot starve other clients. Limiting the bytes read from each socket is not enough, because gzip
// data can expand a thousandfold. The limit is checked only between messages, so one large message
// can exceed it.
class InflateBudget {
 public:
  static InflateBudget& Of(const Loop& loop) {
    static thread_local InflateBudget budget;
    if (std::exchange(budget.woke_at_, loop.now()) != loop.now()) {
      budget.bytes_ = 0;
    }
    return budget;
  }
  bool spent() const { return bytes_ >= kBytesMax; }
  void Add(size_t bytes) { bytes_ += bytes; }

 private:
  static constexpr size_t kBytesMax = 64 << 10;
  MonoTime woke_at_ = kNever;
  size_t bytes_ = 0;
};

// Implements one gRPC call. It splits the HTTP/2 request body into gRPC messages for the service,
// and adds the gRPC length prefix to each of the service's responses.
class ServerCall final : public StreamSink, public GrpcCall, public InCachedBlock {
 public:
  ServerCall(Stream& stream, GrpcRouter& router, GrpcOptions options)
      : stream_(&stream), router_(router), options_(options) {}
  ~ServerCall() override { CancelTimer(); }

  void Begin() {
    const RequestHead& head = stream_->head();
    if (head.method != "POST") {
      return RefuseHttp(
          kHttpMethodNotAllowed, GrpcCode::kInternal,
          fmt::format("Received a HEADERS frame with :method \"{}\" which should be POST",
                      head.method));
    }
    const std::string_view type = head.headers.Get("content-type");
    if (!type.starts_with("application/grpc") ||
        (type.size() > 16 && type[16] != '+' && type[16] != ';')) {
      return RefuseHttp(kHttpUnsupportedMediaType, GrpcCode::kInvalidArgument,
                        fmt::format("invalid gRPC request content-type \"{}\"", type));
    }
    has_subtype_ = type.starts_with("application/grpc+") && type.size() <= kContentTypeBytesMax;
    const std::string_view encoding = head.headers.Get("grpc-encoding");
    gzip_ = encoding == "gzip";
    if (!encoding.empty() && encoding != "identity" && !gzip_) {
      // Reject the unsupported compression, and list the supported encodings in a trailer. The gRPC
      // protocol requires this list, although grpc-go omits it.
      AddTrailer("grpc-accept-encoding", "identity,gzip");
      return Finish(
          GrpcCode::kUnimplemented,
          fmt::format("grpc: Decompressor is not installed for grpc-encoding \"{}\"", encoding));
    }
    if (const std::string_view text = head.headers.Get("grpc-timeout"); text.data() != nullptr) {
      const auto timeout = ParseGrpcTimeout(text);
      if (!timeout) {
        return RefuseHttp(kHttpBadRequest, GrpcCode::kInternal,
                          fmt::format("malformed grpc-timeout: {}", text));
      }
      // Cap the deadline at kNever, because adding a very long timeout to `now` would overflow.
      const MonoTime now = stream_->loop().now();
      deadline_ = *timeout > kNever - now ? kNever : now + *timeout;
      timer_ = stream_->loop().After(*timeout, [this] {
        timer_.reset();
        DeadlinePassed();
      });
      timer_loop_ = &stream_->loop();
    }
    sink_ = router_.OnCall(*this);
    if (sink_ == nullptr && !finished_) {
      Unknown();
    }
  }

  // ---- StreamSink
  void OnBody(Buffer data) override {
    if (finished_) {
      return;
    }
    // Fast path: if nothing is buffered, deliver complete messages from `data` without copying.
    if (input_.empty() && !gzip_) {
      while (!finished_ && !paused_ && data.size() >= 5) {
        const uint32_t length = LoadBE32(data.data() + 1);
        if (!CheckLength(length) || data.size() - 5 < length) {
          break;
        }
        Message(data.data()[0], data.Slice(5, length));
        if (data.size() - 5 == length) {
          return;
        }
        data = data.Slice(5 + size_t{length}, data.size() - 5 - length);
      }
    }
    if (!finished_ && !data.empty()) {
      input_.Append(data.view());
      Deframe();
    }
  }
  void OnEnd() override {
    if (finished_ || half_closed_) {
      return;
    }
    half_closed_ = true;
    if (!paused_) {
      HalfClose();
    }
  }
  void OnWritten(size_t bytes) override {
    if (sink_ != nullptr && !finished_) {
      sink_->OnWritten(bytes);
    }
    if (output_full_ && !finished_ && stream_ != nullptr &&
        stream_->unsent_bytes() <= kUnsentPauseBytes / 2) {
      output_full_ = false;
      Throttle();
    }
  }
  size_t held_bytes() const override { return input_.held_bytes() + delivered_bytes_; }
  bool mid_message() const override { return !delivered_any_; }
  void OnClosed() override {
    stream_ = nullptr;
    if (!finished_) {
      finished_ = true;
      if (sink_ != nullptr) {
        sink_->OnGone(GrpcCode::kCancelled);
      }
    }
  }

  // ---- GrpcCall
  std::string_view path() const override { return stream_->head().path; }
  std::string_view Metadata(std::string_view key) const override {
    return stream_->head().headers.Get(key);
  }
  const Headers& metadata() const override { return stream_->head().headers; }
  const Peer& peer() const override { return stream_->peer(); }
  Loop& loop() const override { return stream_->loop(); }
  ResponseMemory& memory() const override { return *stream_; }
  std::optional<MonoTime> deadline() const override { return deadline_; }
  void AddInitialMetadata(std::string_view key, std::string_view value) override {
    initial_.emplace_back(key, value);
  }
  void AddTrailer(std::string_view key, std::string_view value) override {
    trailers_.emplace_back(key, value);
  }
  void Send(BufferChain message) override {
    if (finished_) {
      return;
    }
    // Watchers share the memory of their events, so a backlog must not consist of copies. A burst of
    // tiny messages is an exception, because their references would take almost as much memory.
    constexpr size_t kTinyBytesMax = 512, kBurstBytesMax = 64 << 10;
    const size_t backlog_max = message.size() <= kTinyBytesMax ? kBurstBytesMax : 0;
    if (message.size() + kPrefixBytes >= kReferenceBytesMin ||
        stream_->unsent_bytes() > backlog_max) {
      SendBegin(message.size());
      return SendPart(std::move(message));
    }
    // The message is small, so copy its prefix and all its parts into a single buffer. One buffer
    // is cheaper to queue than several, and the socket's output queue would copy such small parts
    // anyway.
    NeedHead();
    MutableBuffer whole(kPrefixBytes + message.size());
    char* to = PutPrefix(message.size(), whole.data());
    for (const Buffer& part : message) {
      std::memcpy(to, part.data(), part.size());
      to += part.size();
    }
    const size_t size = whole.size();
    message_left_ = size;
    SendPart(BufferChain(std::move(whole).Finish(size)));
  }
  void SendBegin(uint64_t length) override {
    if (finished_) {
      return;
    }
    MS_CHECK(length <= UINT32_MAX);
    NeedHead();
    MutableBuffer prefix(kPrefixBytes);
    PutPrefix(length, prefix.data());
    pending_prefix_ = std::move(prefix).Finish(kPrefixBytes);
    message_left_ = length;
    if (length == 0) {
      SendPart({});
    }
  }
  void SendPart(BufferChain part) override {
    if (finished_) {
      return;
    }
    MS_CHECK(part.size() <= message_left_);
    message_left_ -= part.size();
    delivered_bytes_ = 0;
    if (!pending_prefix_.empty()) {
      part.Prepend(std::exchange(pending_prefix_, Buffer()));
    }
    stream_->SendBody(std::move(part));
    if (!output_full_ && stream_->unsent_bytes() > kUnsentPauseBytes) {
      output_full_ = true;
      Throttle();
    }
  }
  void SetInputPaused(bool paused) override {
    if (!finished_ && stream_ != nullptr) {
      sink_full_ = paused;
      Throttle();
    }
  }
  void Finish(GrpcCode code, std::string_view message) override {
    if (finished_) {
      return;
    }
    if (message_left_ > 0 && pending_prefix_.empty()) {
      // A response message is only partly sent, so reset the stream instead of sending the status.
      // To the client, trailers in the middle of a message would look like corruption.
      return ResetStream(code);
    }
    finished_ = true;
    CancelTimer();
    if (head_sent_ && code == GrpcCode::kOk && message.empty() && trailers_.empty()) {
      static const FieldList kUsual = {{"grpc-status", "0"}, {"grpc-message", ""}};
      return stream_->End(kUsual);
    }
    const std::string number = std::to_string(static_cast<int>(code));
    const std::string text = PercentEncode(message);
    FieldList fields = head_sent_ ? FieldList() : HeadFields();
    fields.emplace_back("grpc-status", number);
    // etcd sends this field even if it is empty, and its Erlang client waits for it.
    fields.emplace_back("grpc-message", text);
    for (const auto& [key, value] : trailers_) {
      fields.emplace_back(key, value);
    }
    if (head_sent_) {
      stream_->End(fields);
    } else {
      stream_->RespondHeadOnly(kHttpOk, fields);
    }
  }
  void FinishUnread(GrpcCode code, std::string_view message) override {
    if (finished_ || stream_->unsent_bytes() == 0) {
      return Finish(code, message);
    }
    ResetStream(code);
  }
  void Refuse() override {
    finished_ = true;
    CancelTimer();
    stream_->Reset(kHttp2RefusedStream);
  }
  size_t unsent_bytes() const override { return stream_ != nullptr ? stream_->unsent_bytes() : 0; }

 private:
  void ResetStream(GrpcCode code) {
    finished_ = true;
    CancelTimer();
    stream_->Reset(code == GrpcCode::kResourceExhausted ? kHttp2EnhanceYourCalm
                   : code == GrpcCode::kInternal        ? kHttp2InternalError
                                                        : kHttp2Cancel);
  }
  // Pauses or resumes the delivery of request messages. Delivery is paused while any of these
  // holds:
  // - The service has called SetInputPaused(true).
  // - Too many response bytes are unsent.
  // - The event loop has reached its decompression limit for this iteration (WaitForNextTurn()).
  void Throttle() {
    const bool pause = sink_full_ || output_full_ || (next_turn_ && next_turn_->armed());
    if (pause == paused_) {
      return;
    }
    paused_ = pause;
    if (!paused_) {
      Deframe();  // Deliver the buffered messages. Doing so may pause the call again, or finish it.
    }
    if (finished_ || stream_ == nullptr) {
      return;
    }
    stream_->SetInputPaused(paused_);
    if (!paused_ && half_closed_ && !deframing_) {
      HalfClose();
    }
  }
  void HalfClose() {
    if (std::exchange(half_close_delivered_, true)) {
      return;
    }
    if (!input_.empty()) {
      return Fail(GrpcCode::kUnknown, "unexpected EOF");
    }
    if (sink_ != nullptr) {
      sink_->OnHalfClose();
    }
  }
  void CancelTimer() {
    if (timer_) {
      timer_loop_->Cancel(*timer_);
      timer_.reset();
    }
  }
  void NeedHead() {
    if (head_sent_) {
      return;
    }
    head_sent_ = true;
    static const FieldList kUsual = {{"content-type", "application/grpc"}};
    if (initial_.empty() && !has_subtype_) {
      return stream_->SendHead(kHttpOk, kUsual);
    }
    stream_->SendHead(kHttpOk, HeadFields());
  }
  FieldList HeadFields() const {
    FieldList fields = {
        {"content-type", has_subtype_ ? Metadata("content-type") : "application/grpc"}};
    fields.insert(fields.end(), initial_.begin(), initial_.end());
    return fields;
  }
  void RefuseHttp(int status, GrpcCode code, const std::string& message) {
    finished_ = true;
    const std::string number = std::to_string(static_cast<int>(code));
    const std::string text = PercentEncode(message);
    stream_->RespondHeadOnly(
        status,
        {{"content-type", "application/grpc"}, {"grpc-status", number}, {"grpc-message", text}});
  }
  void Unknown() {
    const std::string full(stream_->head().path);
    const size_t slash = full.rfind('/');
    if (full.empty() || full[0] != '/' || slash == 0) {
      return Finish(GrpcCode::kUnimplemented, fmt::format("malformed method name: \"{}\"", full));
    }
    const std::string service = full.substr(1, slash - 1);
    if (router_.HasService(service)) {
      return Finish(GrpcCode::kUnimplemented, fmt::format("unknown method {} for service {}",
                                                          full.substr(slash + 1), service));
    }
    Finish(GrpcCode::kUnimplemented, fmt::format("unknown service {}", service));
  }
  void DeadlinePassed() {
    if (finished_) {
      return;
    }
    if (sink_ != nullptr) {
      sink_->OnGone(GrpcCode::kDeadlineExceeded);
    }
    FinishUnread(GrpcCode::kDeadlineExceeded, "context deadline exceeded");
  }
  bool CheckLength(uint32_t length) {
    if (length <= options_.receive_bytes_max) {
      return true;
    }
    Fail(GrpcCode::kResourceExhausted,
         fmt::format("grpc: received message larger than max ({} vs. {})", length,
                     options_.receive_bytes_max));
    return false;
  }
  // Fails the call because of a bad request, and tells the service that the call was canceled.
  void Fail(GrpcCode code, const std::string& message) {
    if (sink_ != nullptr) {
      sink_->OnGone(GrpcCode::kCancelled);
    }
    FinishUnread(code, message);
  }
  void Message(char flag, Buffer bytes) {
    if (flag != 0) {
      if (flag != 1) {
        return Fail(GrpcCode::kInternal, fmt::format("grpc: received unexpected payload format {}",
                                                     static_cast<int>(flag)));
      }
      if (!gzip_) {
        return Fail(GrpcCode::kInternal,
                    "grpc: compressed flag set with identity or empty encoding");
      }
      Inflated plain = Gunzip(bytes.view(), options_.receive_bytes_max);
      InflateBudget::Of(loop()).Add(plain.code == GrpcCode::kOk ? plain.message.size()
                                                                : options_.receive_bytes_max);
      if (plain.code != GrpcCode::kOk) {
        return Fail(plain.code, plain.error);
      }
      bytes = std::move(plain.message);
    }
    delivered_bytes_ += bytes.size();
    delivered_any_ = true;
    if (sink_ != nullptr) {
      sink_->OnMessage(std::move(bytes));
    }
  }
  // Pauses this call briefly, because the event loop has reached its limit on decompressed bytes
  // for this iteration (see InflateBudget). `had_turn` is true if this call has just delivered a
  // message. The pause is then longer, so that other waiting calls go first.
  void WaitForNextTurn(bool had_turn) {
    if (!next_turn_) {
      next_turn_ = std::make_unique<LoopTimer>(loop());
    }
    next_turn_->Set(std::chrono::milliseconds(had_turn ? 2 : 1), [this] { Throttle(); });
    Throttle();
  }
  // Returns true if there is time and memory to decompress `gzip`, which ends with its full size.
  bool MayInflate(std::string_view gzip) {
    const size_t size = gzip.size() < 4 ? 0 : LoadLE<uint32_t>(gzip.data() + gzip.size() - 4);
    return !InflateBudget::Of(loop()).spent() &&
           stream_->MayReceive(std::min<size_t>(size, options_.receive_bytes_max));
  }
  // Delivers all complete messages in input_ to the service. If the service causes a reentrant call
  // to this function, the inner call does nothing, and the outer call delivers the remaining
  // messages.
  void Deframe() {
    if (std::exchange(deframing_, true)) {
      return;
    }
    for (bool delivered = false; !finished_ && !paused_ && input_.size() >= kPrefixBytes;
         delivered = true) {
      const std::string_view input = input_.view();
      const uint32_t length = LoadBE32(input.data() + 1);
      if (!CheckLength(length)) {
        break;
      }
      if (input.size() - kPrefixBytes < length) {
        // The message is incomplete. Reserve memory for all of it only after an eighth has arrived,
        // so that a client cannot consume memory just by announcing a large length.
        if (stream_->MayReceive(length) && input.size() >= length / 8) {
          input_.Reserve(kPrefixBytes + length);
        }
        break;
      }
      const char flag = input[0];
      if (gzip_ && flag != 0 && !MayInflate(input.substr(kPrefixBytes, length))) {
        WaitForNextTurn(delivered);
        break;
      }
      Buffer message = Buffer::Copy(input.substr(kPrefixBytes, length));
      input_.Consume(kPrefixBytes + length);
      stream_->OnReceived();
      Message(flag, std::move(message));
    }
    if (finished_) {
      input_.clear();
    }
    deframing_ = false;
  }

  Stream* stream_;
  GrpcRouter& router_;
  const GrpcOptions options_;
  std::optional<Loop::Timer> timer_;
  Loop* timer_loop_ = nullptr;
  // An event loop decompresses only a limited number of bytes per iteration. If this call is paused
  // for that reason, this timer resumes it. See WaitForNextTurn().
  std::unique_ptr<LoopTimer> next_turn_;
  std::unique_ptr<GrpcSink> sink_;
  InQueue input_;
  // The size of the requests that the service has received since its last response. These bytes
  // count toward the connection's memory budget, because the service may still hold them.
  size_t delivered_bytes_ = 0;
  bool delivered_any_ = false;
  // The number of bytes that are still missing from the response message that SendBegin() started.
  uint64_t message_left_ = 0;
  Buffer pending_prefix_;
  std::optional<MonoTime> deadline_;
  std::vector<std::pair<std::string, std::string>> initial_, trailers_;
  bool gzip_ = false;
  // True for a content type such as application/grpc+proto, which the response repeats.
  bool has_subtype_ = false;
  bool head_sent_ = false;
  bool half_closed_ = false;
  bool half_close_delivered_ = false;
  bool sink_full_ = false;  // True if the service has paused the input with SetInputPaused().
  // True while the input is paused because too many response bytes are unsent (kUnsentPauseBytes).
  bool output_full_ = false;
  bool paused_ = false;  // True while the input is paused for any reason. Throttle() sets it.
  bool deframing_ = false;
  bool finished_ = false;
};

class GrpcHandler : public Handler {
 public:
  GrpcHandler(GrpcRouter& router, GrpcOptions options) : router_(router), options_(options) {}
  std::unique_ptr<StreamSink> OnRequest(Stream& stream) override {
    auto call = std::make_unique<ServerCall>(stream, router_, options_);
    call->Begin();
    return call;
  }

 private:
  GrpcRouter& router_;
  const GrpcOptions options_;
};

}  // namespace

std::unique_ptr<Handler> NewGrpcHandler(GrpcRouter& router, GrpcOptions options) {
  return std::make_unique<GrpcHandler>(router, options);
}

}  // namespace mainstay::net
