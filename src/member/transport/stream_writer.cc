#include "member/transport/stream_writer.h"

#include <utility>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/http_status.h"
#include "member/transport/envelope.h"

namespace mainstay::transport {
namespace {

// Flush() stops passing Raft messages to the connection while the connection has this many unsent
// bytes. Further messages for a slow peer then stay in the StreamWriter's queue, whose size is
// limited. The size is a round choice: a smaller one refills the connection more often, and a
// larger one holds more memory outside that limit.
constexpr size_t kWindowBytes = 1 << 20;
// On a stream with pings, keepalive frames begin only when even the ping of a resting member
// (path_selector.h) is overdue. Earlier frames would cost the processor time that resting saves.
// The reader allows seven intervals of silence, so the first frame is still in time.
constexpr int kIdleIntervalsWithPings = 4;

}  // namespace

size_t CostOf(const raft::Message& message) {
  size_t bytes =
      sizeof message + message.context.size() + message.extension.size() + message.payload.size();
  for (const raft::Entry& entry : message.entries) {
    bytes += entry.cost_bytes();
  }
  return bytes;
}

const char* NameOf(StreamType type) {
  return type == StreamType::kMessage ? "stream Message" : "stream MsgApp v2";
}

// Forwards the events of the Raft stream's HTTP request to the StreamWriter. The HTTP connection
// owns this object, which may therefore outlive the StreamWriter.
class StreamWriter::Sink : public net::StreamSink {
 public:
  explicit Sink(StreamWriter& writer) : writer_(&writer) {}
  void Forget() { writer_ = nullptr; }
  void OnBody(Buffer) override {}
  void OnEnd() override {}
  // The response never ends, so it must be closed as soon as the peer closes its side.
  bool open_ended() const override { return true; }
  void OnWritten(size_t) override {
    if (writer_ != nullptr) {
      writer_->Flush();
    }
  }
  void OnClosed() override {
    if (writer_ != nullptr) {
      std::exchange(writer_, nullptr)->Lost();
    }
  }

 private:
  StreamWriter* writer_;
};

StreamWriter::StreamWriter(LinkRef link, StreamType type) : link_(link), type_(type) {}

StreamWriter::~StreamWriter() {
  if (up()) {
    sink_->Forget();
    stream_->End();
  }
}

std::unique_ptr<net::StreamSink> StreamWriter::Attach(net::Stream& stream) {
  const bool replaced = up();
  if (replaced) {
    sink_->Forget();
    // The peer keeps reading the old stream for a while, so End() lets TCP deliver what it has
    // accepted. Unsent bytes, however, show that the old connection is stuck. End() would keep them
    // in memory, outside any budget, for as long as that connection lasts. Reset() frees them now,
    // and OnDropped() below makes Raft send again what is missing.
    stream_->unsent_bytes() == 0 ? stream_->End() : stream_->Reset(net::kHttp2Cancel);
  }
  // With this header, the reader says that it understands envelopes. etcd does not send it.
  takes_envelopes_ = !stream.head().headers.Get(kExtensionHeader).empty();
  if (!takes_envelopes_) {
    // The peer may have been rolled back since the envelopes were queued. etcd would take them for
    // Raft messages.
    std::erase_if(queue_, [this](const raft::Message& message) {
      queue_bytes_ -= IsEnvelope(message) ? CostOf(message) : 0;
      return IsEnvelope(message);
    });
  }
  const std::string cluster = HexId(link_.context.identity.cluster.value());
  const std::string beat = std::to_string(
      std::chrono::duration_cast<std::chrono::milliseconds>(link_.context.times.heartbeat).count());
  const std::string claim = link_.context.host.LineageClaimFor(link_.remote);
  // Exempt this stream from the peer port's memory budget. Otherwise other connections could use up
  // the budget and interrupt Raft traffic. Flush() still limits this stream's unsent output to
  // about kWindowBytes.
  stream.Exempt();
  // The reader checks the version and the lineage before it accepts any message. From the keepalive
  // interval, it derives how long the stream may be silent.
  net::FieldList fields{{"X-Server-Version", link_.context.identity.version},
                        {"X-Etcd-Cluster-ID", cluster},
                        {kLineageHeader, claim},
                        {kHeartbeatHeader, beat}};
  const bool compresses = AgreesToCompress(stream.head().headers);
  if (compresses) {
    fields.emplace_back(kCompressionHeader, kZstd);
  }
  encoder_.emplace(type_, compresses ? &link_.context.compressor : nullptr);
  stream.SendHead(kHttpOk, fields);
  auto sink = std::make_unique<Sink>(*this);
  sink_ = sink.get();
  stream_ = &stream;
  link_.events.OnStreamUp("stream-writer-type", NameOf(type_));
  if (replaced) {
    // Report a possible loss, because messages already written to the old stream may not have
    // arrived. The argument counts only messages dropped from the queue. It is 0, because the
    // queued messages will be sent on the new stream.
    link_.events.OnDropped(0);
    link_.events.OnStreamDown("stream-writer-type", NameOf(type_),
                              "the peer has opened a new stream");
  }
  Flush();
  return sink;
}

bool StreamWriter::Offer(raft::Message& message) {
  const size_t cost = CostOf(message);
  // An empty queue takes a message of any size. A message above the limit could otherwise never be
  // sent.
  if (queue_.size() >= kStreamQueueMax ||
      (!queue_.empty() && queue_bytes_ + cost > link_.context.queue_bytes_max)) {
    return false;
  }
  queue_bytes_ += cost;
  queue_.push_back(std::move(message));
  return true;
}

void StreamWriter::Flush() {
  if (!up() || queue_.empty() || stream_->unsent_bytes() >= kWindowBytes) {
    return;
  }
  BufferChain out;
  while (!queue_.empty() && stream_->unsent_bytes() + out.size() < kWindowBytes) {
    queue_bytes_ -= CostOf(queue_.front());
    encoder_->Encode(queue_.front(), &out);
    queue_.pop_front();
  }
  // queue_bytes_ must match the contents of the queue (invariant I1).
  MS_CHECK(queue_.empty() == (queue_bytes_ == 0));
  link_.events.OnSent(out.size());
  idle_intervals_ = 0;
  stream_->SendBody(std::move(out));
}

void StreamWriter::SendHeartbeat() {
  // The first interval after a message is incomplete, so it never ends with a keepalive frame. Nor
  // does a stream with unsent data need one, because the frame would only wait behind that data.
  if (idle_intervals_ < (takes_envelopes_ ? kIdleIntervalsWithPings : 1)) {
    ++idle_intervals_;
  } else if (up() && stream_->unsent_bytes() == 0) {
    BufferChain out;
    encoder_->EncodeHeartbeat(&out);
    link_.events.OnSent(out.size());
    stream_->SendBody(std::move(out));
  }
}

void StreamWriter::Lost() {
  sink_ = nullptr;
  stream_ = nullptr;
  // Nobody knows when the peer will open another stream. The queued messages would be outdated by
  // then, and Raft sends again what is still needed.
  const size_t lost = queue_.size();
  queue_.clear();
  queue_bytes_ = 0;
  // Report a loss even if the queue was empty, because messages in the socket's buffers may not
  // have arrived.
  link_.events.OnDropped(lost);
  link_.events.OnStreamDown("stream-writer-type", NameOf(type_),
                            "the peer closed the stream, or the connection broke");
}

}  // namespace mainstay::transport
