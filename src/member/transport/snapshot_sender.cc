#include "member/transport/snapshot_sender.h"

#include <utility>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/http_status.h"
#include "base/common/log.h"
#include "member/transport/pipeline.h"
#include "member/transport/stream_codec.h"

namespace mainstay::transport {

// The snapshot being sent, and the result of the last read from it. Two threads use this struct,
// but never at the same time, so it needs no lock. A worker thread uses it during a disk read
// (while reading_ is true), and the event loop at all other times.
struct SnapshotSender::Source {
  std::unique_ptr<ByteStream> snapshot;
  uint64_t size = 0;
  std::string read;
  Buffer chunk;
  Status status;
};

// Only the first line of an error response is reported, so 512 bytes of its body are enough.
SnapshotSender::SnapshotSender(LinkRef link,
                               raft::Message message,
                               SnapshotSource snapshot,
                               Done done)
    : Requester(link, /*body_bytes_max=*/512),
      message_(std::move(message)),
      done_(std::move(done)),
      offered_(std::move(snapshot)),
      source_(std::make_shared<Source>()),
      metrics_(link.context.metrics, "send", {{"To", HexId(message_.to.value())}}),
      began_(link.context.loop.clock().Now()),
      start_(link.context.loop),
      response_deadline_(link.context.loop),
      pool_retry_(link.context.loop),
      gate_(net::LoopGate::Open(link.context.loop)) {
  // Start from a timer, so that `done` is never called from inside the constructor.
  start_.Set(std::chrono::nanoseconds(0), [this] { QueryFormat(); });
}

SnapshotSender::~SnapshotSender() {
  gate_->Close();
}

// Asks the peer which snapshot format it accepts. The result is not cached, because the peer may
// have switched between etcd and Mainstay since the previous snapshot.
void SnapshotSender::QueryFormat() {
  if (link_.urls.size() == 0) {
    return Finish("the member has no URL");
  }
  Start(link_.context.posts, link_.urls.Pick(),
        {.path = kSegmentsPath,
         .headers = HeadersOf(link_.context.identity),
         .timeout = kFormatQueryTimeout});
}

void SnapshotSender::Begin(SnapshotFormat format) {
  const bool segments = format == SnapshotFormat::kSegments;
  source_->snapshot = std::move(segments ? offered_.segments : offered_.database);
  source_->size = source_->snapshot->size();
  offered_ = {};  // Release the other format now, because the transfer can take long.
  MS_LOG(kInfo, "sending database snapshot")
      .Unsigned("snapshot-index", message_.snapshot ? message_.snapshot->meta.index.value() : 0)
      .Hex("remote-peer-id", message_.to.value())
      .Str("form", segments ? "segments" : "database")
      .Unsigned("bytes", source_->size);
  net::ClientRequest request;
  request.method = "POST";
  request.path = segments ? kSegmentsPath : kSnapshotPath;
  request.headers = link_.context.HeadersFor(message_.to);
  request.headers.emplace_back("Content-Type", "application/octet-stream");
  BufferChain frame;
  AppendFrame(message_, &frame);
  request.body_bytes = frame.size() + source_->size;
  Start(link_.context.posts, url_, std::move(request));
  for (const Buffer& part : frame) {
    exchange_->Write(part);
  }
}

void SnapshotSender::OnDrained() {
  if (source_->snapshot == nullptr) {
    return;  // Only the request of QueryFormat() has been sent.
  }
  // Reading only when the socket has drained keeps a slow peer from filling this member's memory.
  // The deadline begins after the last byte, so that it does not limit the size of a snapshot.
  if (offset_ < source_->size && !reading_) {
    ReadNext();
  } else if (offset_ == source_->size && !response_deadline_.armed()) {
    response_deadline_.Set(kSnapshotResponseTimeout,
                           [this] { Finish("the peer did not respond"); });
  }
}

void SnapshotSender::ReadNext() {
  const auto n = static_cast<size_t>(std::min<uint64_t>(kSnapshotChunk, source_->size - offset_));
  reading_ = true;
  const bool taken = link_.context.pool.TrySubmit([this, gate = gate_, source = source_, n] {
    source->status = source->snapshot->Read(n, &source->read);
    // After a short read, the peer would wait for announced bytes that never come.
    if (source->status.ok() && source->read.size() != n) {
      source->status = Internal("the snapshot is shorter than its announced size");
    }
    source->chunk = Buffer::Copy(source->read);
    gate->Post([this, n] { OnRead(n); });
  });
  if (!taken) {
    pool_retry_.Set(kFullPoolPause, [this] { ReadNext(); });
  }
}

void SnapshotSender::OnRead(size_t bytes) {
  MS_CHECK(reading_);  // Only one read runs at a time.
  reading_ = false;
  if (!source_->status.ok()) {
    return Finish(std::string(Message(source_->status)));
  }
  offset_ += bytes;
  // The body must not exceed its announced Content-Length (invariant I1).
  MS_CHECK_LE(offset_, source_->size);
  exchange_->Write(std::exchange(source_->chunk, {}));
}

void SnapshotSender::OnEnd(const net::Ended& ended) {
  // If this is the response to the request from QueryFormat(), choose the format and start the
  // transfer:
  // - Status 204: the peer accepts a segment stream.
  // - Any 4xx status: the peer needs a bbolt file. etcd responds with 404, but an HTTP proxy in
  //   between may change the status.
  // Any other result says nothing about the format. A Mainstay peer that is starting responds with
  // 503, for example. The transfer then fails, and Raft asks for another one.
  const bool unknown = status_ >= kHttpBadRequest && status_ < kHttpInternalError;
  if (ended.ok() && source_->snapshot == nullptr && (status_ == kHttpNoContent || unknown)) {
    const bool segments = status_ == kHttpNoContent && offered_.segments != nullptr;
    return Begin(segments ? SnapshotFormat::kSegments : SnapshotFormat::kDatabase);
  }
  if (ended.ok() && status_ == kHttpNoContent) {
    return Finish({});
  }
  // The next attempt uses the peer's next URL, in case only this address is broken.
  link_.urls.Failed(url_);
  // A removed member gets no more entries, so a rejection may be its only way to learn of that.
  if (SaysRemoved(status_, body_)) {
    link_.context.host.OnRemoved(message_.to);
  }
  Finish(ended.ok() ? fmt::format("{} ({})", body_.substr(0, body_.find('\n')), status_)
                    : ended.reason);
}

void SnapshotSender::Finish(std::string failure) {
  MS_CHECK(done_ != nullptr);  // The result must be reported only once.
  if (failure.empty()) {
    metrics_.success.Add();
    metrics_.seconds.Observe(Seconds(link_.context.loop.clock().Now() - began_));
    MS_LOG(kInfo, "sent database snapshot")
        .Hex("remote-peer-id", message_.to.value())
        .Unsigned("bytes", source_->size);
  } else {
    metrics_.failures.Add();
    MS_LOG(kWarn, "failed to send database snapshot")
        .Hex("remote-peer-id", message_.to.value())
        .Unsigned("bytes", source_->size)
        .Error(failure);
  }
  std::exchange(done_, nullptr)(failure);
}

}  // namespace mainstay::transport
