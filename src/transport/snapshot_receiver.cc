#include "transport/snapshot_receiver.h"

#include <utility>

#include "fmt/format.h"

#include "common/coding.h"
#include "common/http_status.h"
#include "common/log.h"
#include "raft/codec.h"
#include "transport/acceptor.h"

namespace mainstay::transport {

// The image file. The pool owns it while disk_ is busy, and the loop otherwise.
struct SnapshotReceiver::Target {
  std::shared_ptr<SpooledFile> spool;
  std::unique_ptr<File> file;
  uint64_t size = 0;
  Status status;
};

SnapshotReceiver::SnapshotReceiver(net::Stream& stream, Context context, Check check)
    : stream_(stream),
      find_context_(std::move(context)),
      check_(std::move(check)),
      cluster_(find_context_()->identity.cluster),
      began_(stream.loop().clock().Now()),
      gate_(net::LoopGate::Open(stream.loop())),
      disk_(stream.loop(), find_context_()->pool) {
  head_.Want(8);
}

SnapshotReceiver::~SnapshotReceiver() {
  gate_->Close();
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
  if (state_ != State::kImage || in.empty()) {
    return;
  }
  waiting_.push_back(data.Within(in));
  waiting_bytes_ += in.size();
  if (waiting_bytes_ >= kSnapshotHeld) {
    stream_.SetInputPaused(true);
  }
  WriteNext();
}

void SnapshotReceiver::ReadMessage() {
  const LinkContext* const context = find_context_();
  if (context == nullptr) {
    return Fail(kHttpUnavailable, "stopped");
  }
  StatusOr<raft::Message> message = raft::DecodeMessage(head_.Finish());
  if (!message.ok()) {
    return Fail(kHttpBadRequest,
                fmt::format("failed to decode raft message ({})", Message(message.status())));
  }
  message_ = *std::move(message);
  if (message_.type != raft::MessageType::kSnap || !message_.snapshot) {
    return Fail(kHttpBadRequest, "wrong raft message type");
  }
  if (const Refusal refusal = check_(message_); refusal.status != 0) {
    return Fail(refusal.status, refusal.text);
  }
  metrics_ = std::make_unique<SnapshotMetrics>(
      context->metrics, "receive", MetricLabels{{"From", HexId(message_.from.value())}});
  target_ = std::make_shared<Target>();
  target_->spool = context->host.NewSpool();
  if (target_->spool == nullptr) {
    return Fail(kHttpInternalError, "failed to save KV snapshot (there is no place for it)");
  }
  MS_LOG(kInfo, "receiving database snapshot")
      .Hex("remote-snapshot-sender-id", message_.from.value())
      .Unsigned("incoming-snapshot-index", message_.snapshot->meta.index.value());
  state_ = State::kImage;
}

void SnapshotReceiver::WriteNext() {
  if (disk_.busy()) {
    return;
  }
  if (waiting_.empty()) {
    return complete_ ? Complete() : void();
  }
  waiting_bytes_ = 0;
  disk_.Run(
      [target = target_, pieces = std::exchange(waiting_, {})] {
        Target& t = *target;
        if (t.file == nullptr) {
          StatusOr<std::unique_ptr<File>> file =
              t.spool->files().Open(t.spool->path(), OpenMode::kCreateOrOpen);
          if (!file.ok()) {
            t.status = file.status();
            return;
          }
          t.file = *std::move(file);
          t.status = t.file->Truncate(0);
        }
        for (const Buffer& piece : pieces) {
          if (!t.status.ok()) {
            return;
          }
          t.status = t.file->WriteAt(t.size, piece.view());
          t.size += piece.size();
        }
      },
      [this] {
        if (!target_->status.ok()) {
          return Fail(kHttpInternalError,
                      fmt::format("failed to save KV snapshot ({})", Message(target_->status)));
        }
        if (!complete_) {
          stream_.SetInputPaused(false);
        }
        WriteNext();
      });
}

void SnapshotReceiver::OnEnd() {
  complete_ = true;
  if (state_ == State::kImage) {
    WriteNext();
  } else if (state_ != State::kOver) {
    Fail(kHttpBadRequest, "failed to decode raft message (unexpected EOF)");
  }
}

void SnapshotReceiver::Complete() {
  const LinkContext* const context = find_context_();
  if (context == nullptr) {
    return Fail(kHttpUnavailable, "stopped");
  }
  MS_LOG(kInfo, "received and saved database snapshot")
      .Hex("remote-snapshot-sender-id", message_.from.value())
      .Unsigned("incoming-snapshot-index", message_.snapshot->meta.index.value())
      .Unsigned("incoming-snapshot-size-bytes", target_->size)
      .Duration("download-took", stream_.loop().clock().Now() - began_);
  state_ = State::kInstalling;
  target_->file = nullptr;
  context->host.OnSnapshot(std::move(message_), std::move(target_->spool),
                           [this, gate = gate_](const Status& status) {
                             gate->Post([this, status] { Answered(status); });
                           });
}

void SnapshotReceiver::Answered(const Status& status) {
  if (!status.ok()) {
    return Fail(kHttpInternalError,
                fmt::format("failed to process raft message ({})", Message(status)));
  }
  metrics_->success.Add();
  metrics_->seconds.Observe(Seconds(stream_.loop().clock().Now() - began_));
  state_ = State::kOver;
  const std::string id = HexId(cluster_.value());
  stream_.SendHead(kHttpNoContent, {{"X-Etcd-Cluster-ID", id}});
  stream_.End();
}

void SnapshotReceiver::Fail(int status, std::string_view text) {
  if (std::exchange(state_, State::kOver) == State::kOver) {
    return;
  }
  MS_LOG(kWarn, "failed to receive a database snapshot")
      .Str("remote-addr", stream_.peer().address)
      .Error(text);
  if (metrics_ != nullptr) {
    metrics_->failures.Add();
  }
  waiting_.clear();
  // The rest of the image is not needed.
  RespondError(stream_, status, text, cluster_);
}

void SnapshotReceiver::OnClosed() {
  if (std::exchange(state_, State::kOver) != State::kOver && metrics_ != nullptr) {
    metrics_->failures.Add();
  }
  gate_->Close();
}

}  // namespace mainstay::transport
