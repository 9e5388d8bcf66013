#include "member/transport/stream_reader.h"

#include <algorithm>
#include <charconv>
#include <utility>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/http_status.h"
#include "base/common/log.h"
#include "member/transport/pipeline.h"

namespace mainstay::transport {
namespace {

// The minimum delay before reconnecting after the peer has rejected the stream with an HTTP error.
// After a network error, the reader reconnects sooner.
constexpr std::chrono::nanoseconds kAfterRefusal = std::chrono::milliseconds(500);
constexpr size_t kRefusalBytesMax = 1024;

std::string_view StreamPath(StreamType type) {
  return type == StreamType::kMessage ? "/raft/stream/message/" : "/raft/stream/msgapp/";
}

}  // namespace

StreamReader::StreamReader(const LinkContext& context,
                           MemberId remote,
                           StreamType type,
                           UrlPicker& urls,
                           StreamEvents& events,
                           ReaderEvents& reader_events)
    : context_(context),
      remote_(remote),
      type_(type),
      urls_(urls),
      events_(events),
      reader_events_(reader_events),
      redial_(context.loop),
      read_timer_(context.loop) {
  Dial();
}

void StreamReader::Dial() {
  if (decoder_ != nullptr || urls_.size() == 0) {
    return;
  }
  redial_.Cancel();
  url_ = urls_.Pick();
  status_ = 0;
  refusal_.clear();
  net::ClientRequest request;
  request.path = std::string(StreamPath(type_)) + HexId(context_.identity.self.value());
  request.headers = context_.HeadersFor(remote_);
  request.headers.emplace_back("X-Raft-To", HexId(remote_.value()));
  request.headers.emplace_back(kCompressionHeader, kZstd);
  exchange_ = context_.streams.Start(url_, std::move(request), *this);
  // Give up if the response headers do not arrive within the read timeout. OnHead() then chooses
  // the timeout for the open stream.
  silence_max_ = context_.times.read;
  last_received_ = context_.loop.clock().Now();
  ArmReadTimeout();
}

void StreamReader::ResetBackoff() {
  refusals_.Reset();
  if (redial_.armed()) {
    Dial();
  }
}

void StreamReader::ArmReadTimeout() {
  read_timer_.Set(silence_max_ / kSilenceChecks, [this] {
    if (context_.loop.now() - last_received_ <= silence_max_) {
      return ArmReadTimeout();
    }
    urls_.Failed(url_);
    Lost(fmt::format("silent for {}", GoDuration(context_.loop.now() - last_received_)));
  });
}

void StreamReader::OnHead(int status, const net::Headers& headers) {
  status_ = status;
  last_received_ = context_.loop.now();
  if (status != kHttpOk) {
    return;
  }
  if (!ServesStreams(headers, context_.identity)) {
    status_ = 0;
    refusal_ = "unsupported stream type";
    return;
  }
  if (!context_.host.AdmitLineage(remote_, headers.Get(kLineageHeader)).ok()) {
    // The peer is not known to belong to this member's lineage, so its Raft messages are unsafe to
    // accept. Cancel the request and retry later. AdmitLineage() has already logged the details.
    exchange_ = nullptr;
    return DialAfter(kAfterRefusal);
  }
  // Choose how long the stream may be silent before it counts as broken. If the peer announces its
  // keepalive interval, allow four intervals, but at least 7/8 of the election timeout.
  // If the peer announces no interval, use --raft-read-timeout.
  const std::string_view promise = headers.Get(kHeartbeatHeader);
  uint32_t beat_ms = 0;
  std::from_chars(promise.data(), promise.data() + promise.size(), beat_ms);
  silence_max_ = beat_ms > 0 ? std::max<std::chrono::nanoseconds>(
                                   context_.times.silence, 4 * std::chrono::milliseconds(beat_ms))
                             : context_.times.read;
  decoder_ = NewStreamDecoder(type_, context_.identity.self, remote_);
  if (AgreesToCompress(headers)) {
    decoder_ = context_.compressor.Wrap(std::move(decoder_));
  }
  up_since_ = last_received_;
  logged_.clear();
  refusals_.Reset();
  ArmReadTimeout();
  events_.OnStreamUp("stream-reader-type", NameOf(type_));
}

void StreamReader::OnBody(std::string_view bytes) {
  last_received_ = context_.loop.now();
  if (decoder_ == nullptr) {
    refusal_.append(
        bytes.substr(0, kRefusalBytesMax - std::min(kRefusalBytesMax, refusal_.size())));
    return;
  }
  std::vector<raft::Message> messages;
  const Status status = decoder_->Feed(bytes, &messages);
  reader_events_.OnMessages(std::move(messages), bytes.size());
  if (!status.ok()) {
    Lost(std::string(Message(status)));
  }
}

void StreamReader::OnEnd(const net::Ended& ended) {
  if (decoder_ != nullptr) {
    return Lost(ended.ok() ? "EOF" : ended.reason);
  }
  urls_.Failed(url_);
  if (ended.ok()) {
    return Refused(refusal_);
  }
  if (ended.kind == net::Ended::Kind::kRefused) {
    reader_events_.OnRefused(url_);
  }
  MS_LOG(kDebug, "failed to dial a stream")
      .Hex("remote-peer-id", remote_.value())
      .Error(ended.reason);
  DialStepwise();
}

void StreamReader::Refused(const std::string& text) {
  std::string reason = text;
  while (!reason.empty() && reason.back() == '\n') {
    reason.pop_back();
  }
  if (SaysRemoved(status_, text)) {
    context_.host.OnRemoved(remote_);
  } else if (text.starts_with(kLineageMismatch) || text.starts_with(kClusterMismatch)) {
    context_.host.OnLineageRefused(remote_);
  }
  if (const std::string refusal = fmt::format("{} ({})", reason, status_);
      std::exchange(logged_, refusal) != refusal && LogEnabled(LogLevel::kWarn)) {
    const bool other_cluster = text.starts_with(kClusterMismatch);
    const std::string cause = other_cluster ? " due to cluster ID mismatch"
                              : text.starts_with(kIncompatibleVersion)
                                  ? " due to server version incompatibility"
                                  : "";
    LogLine line(LogLevel::kWarn, __FILE__, __LINE__,
                 "request sent was ignored by remote peer" + cause);
    // Start scripts compare the error with etcd's text, so additions need their own fields.
    line.Hex("remote-peer-id", remote_.value())
        .Hex("local-member-id", context_.identity.self.value())
        .Hex("local-member-cluster-id", context_.identity.cluster.value())
        .Error(reason)
        .Num("http-status", status_);
    if (other_cluster) {
      line.Str("advice", kClusterMismatchAdvice);
    }
  }
  // Wait before reconnecting. Use a shorter minimum wait after status 404, because 404 usually
  // means that the peer has not yet learned of this member.
  DialAfter(std::max(refusals_.NextPause(), status_ == kHttpNotFound ? kRedialMax : kAfterRefusal));
}

void StreamReader::Lost(const std::string& reason) {
  exchange_ = nullptr;
  if (std::exchange(decoder_, nullptr) != nullptr) {
    if (context_.loop.now() - up_since_ > kRedialMax) {
      redials_.Reset();
    }
    events_.OnStreamDown("stream-reader-type", NameOf(type_), reason);
  }
  DialStepwise();
}

void StreamReader::DialStepwise() {
  DialAfter(redials_.NextPause());
}

void StreamReader::DialAfter(std::chrono::nanoseconds delay) {
  read_timer_.Cancel();
  redial_.Set(delay, [this] { Dial(); });
}

}  // namespace mainstay::transport
