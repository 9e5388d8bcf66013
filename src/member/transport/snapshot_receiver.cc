#include "member/transport/snapshot_receiver.h"

#include <utility>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/http_status.h"
#include "base/common/log.h"
#include "raft/codec.h"

namespace mainstay::transport {

SnapshotReceiver::SnapshotReceiver(Acceptor& acceptor, net::Stream& stream)
    : acceptor_(acceptor),
      stream_(stream),
      format_(stream.head().path == kSegmentsPath ? SnapshotFormat::kSegments
                                                  : SnapshotFormat::kDatabase),
      began_(stream.loop().clock().Now()),
      gate_(net::LoopGate::Open(stream.loop())) {
  // The Acceptor rejects further snapshots while too many are arriving.
  ++acceptor_.snapshots_;
  head_.Want(8);  // The body begins with the length of the Raft message.
}

SnapshotReceiver::~SnapshotReceiver() {
  gate_->Close();
  --acceptor_.snapshots_;
}

void SnapshotReceiver::OnBody(Buffer data) {
  std::string_view in = data.view();
  if (state_ == State::kLength && head_.Feed(&in)) {
    const uint64_t length = head_.number();
    if (length > kSnapshotMessageMax) {
      return Fail(kHttpBadRequest, "failed to decode raft message (error limit exceeded)");
    }
    state_ = State::kMessage;
    head_.Want(length);
  }
  if (state_ == State::kMessage && head_.Feed(&in)) {
    ReadMessage();
  }
  if (state_ != State::kSnapshotData || in.empty()) {
    return;
  }
  // A snapshot can fill the link and delay pings. The member must take that for congestion, and not
  // for a broken link. `links_` is null once the transport has stopped.
  if (acceptor_.links_ != nullptr) {
    acceptor_.links_->context().host.OnSnapshotData();
  }
  waiting_.push_back(data.Within(in));
  waiting_bytes_ += in.size();
  // The disk is behind. Pausing lets TCP slow the sender down, until Written() resumes the input.
  if (waiting_bytes_ >= kSnapshotBufferBytes) {
    stream_.SetInputPaused(true);
  }
  WriteNext();
}

void SnapshotReceiver::ReadMessage() {
  if (acceptor_.links_ == nullptr) {
    return Fail(kHttpUnavailable, "stopped");
  }
  const LinkContext& context = acceptor_.links_->context();
  StatusOr<raft::Message> message = raft::DecodeMessage(head_.Finish());
  if (!message.ok()) {
    return Fail(kHttpBadRequest,
                fmt::format("failed to decode raft message ({})", Message(message.status())));
  }
  message_ = *std::move(message);
  if (message_.type != raft::MessageType::kSnap || !message_.snapshot) {
    return Fail(kHttpBadRequest, "wrong raft message type");
  }
  // As for every other Raft message, refuse a sender that was removed, and a message for another
  // member, whose address this member may have taken over. The check precedes the data, so that
  // such a snapshot takes no disk space.
  if (const Refusal refusal = acceptor_.CheckMessage(message_); refusal.status != 0) {
    return Fail(refusal.status, refusal.text);
  }
  metrics_.emplace(context.metrics, "receive",
                   MetricLabels{{"From", HexId(message_.from.value())}});
  StatusOr<std::unique_ptr<SnapshotSink>> sink = context.host.OnSnapshot(message_, format_);
  if (!sink.ok()) {
    return OnInstallResult(sink.status());
  }
  sink_ = *std::move(sink);
  MS_LOG(kInfo, "receiving database snapshot")
      .Hex("local-member-id", context.identity.self.value())
      .Hex("remote-snapshot-sender-id", message_.from.value())
      .Unsigned("incoming-snapshot-index", message_.snapshot->meta.index.value());
  state_ = State::kSnapshotData;
}

void SnapshotReceiver::WriteNext() {
  if (writing_) {
    return;  // SnapshotSink takes one write at a time. Written() starts the next one.
  }
  if (acceptor_.links_ == nullptr) {
    return Fail(kHttpUnavailable, "stopped");
  }
  if (waiting_.empty()) {
    // Install only after the last write has ended, or the sink would lack the end of the data.
    return complete_ ? Complete() : void();
  }
  writing_ = true;
  snapshot_bytes_ += std::exchange(waiting_bytes_, 0);
  sink_->Write(std::exchange(waiting_, {}), [this, gate = gate_](const Status& status) {
    gate->Post([this, status] { Written(status); });
  });
}

void SnapshotReceiver::Written(const Status& status) {
  writing_ = false;
  if (state_ == State::kOver) {
    return;  // The transfer failed during the write, and `sink_` is gone.
  }
  if (!status.ok()) {
    return Fail(kHttpInternalError,
                fmt::format("failed to save KV snapshot ({})", Message(status)));
  }
  // WriteNext() takes all waiting data, so there is room for more, unless the body has ended.
  if (!complete_) {
    stream_.SetInputPaused(false);
  }
  WriteNext();
}

void SnapshotReceiver::OnEnd() {
  complete_ = true;
  if (state_ == State::kSnapshotData) {
    WriteNext();
  } else if (state_ != State::kOver) {
    Fail(kHttpBadRequest, "failed to decode raft message (unexpected EOF)");
  }
}

void SnapshotReceiver::Complete() {
  MS_LOG(kInfo, "received and saved database snapshot")
      .Hex("remote-snapshot-sender-id", message_.from.value())
      .Unsigned("incoming-snapshot-index", message_.snapshot->meta.index.value())
      .Unsigned("incoming-snapshot-size-bytes", snapshot_bytes_)
      .Duration("download-took", stream_.loop().clock().Now() - began_);
  state_ = State::kInstalling;
  sink_->Finish([this, gate = gate_](const Status& status) {
    gate->Post([this, status] { OnInstallResult(status); });
  });
}

void SnapshotReceiver::OnInstallResult(const Status& status) {
  if (!status.ok()) {
    return Fail(kHttpInternalError,
                fmt::format("failed to process raft message ({})", Message(status)));
  }
  metrics_->success.Add();
  metrics_->seconds.Observe(Seconds(stream_.loop().clock().Now() - began_));
  state_ = State::kOver;
  // The status and the header are those of etcd's response, because the sender may be etcd.
  const std::string id = HexId(acceptor_.cluster_.value());
  stream_.SendHead(kHttpNoContent, {{"X-Etcd-Cluster-ID", id}});
  stream_.End();
}

void SnapshotReceiver::Fail(int status, std::string_view text) {
  // A request gets only one response, even if the rest of its body causes more errors.
  if (std::exchange(state_, State::kOver) == State::kOver) {
    return;
  }
  MS_LOG(kWarn, "failed to receive a database snapshot")
      .Str("remote-addr", stream_.peer().address)
      .Error(text);
  if (metrics_) {
    metrics_->failures.Add();
  }
  waiting_.clear();
  sink_.reset();
  // Send the error now, even if the peer is still uploading the snapshot.
  RespondError(stream_, status, text, acceptor_.cluster_);
}

void SnapshotReceiver::OnClosed() {
  // A connection that closes before the response counts as a failure. The metrics are labeled with
  // the sender, so they exist only once the Raft message has been read.
  if (std::exchange(state_, State::kOver) != State::kOver && metrics_) {
    metrics_->failures.Add();
  }
  gate_->Close();
  sink_.reset();
}

}  // namespace mainstay::transport
