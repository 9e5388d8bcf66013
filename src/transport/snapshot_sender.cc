#include "transport/snapshot_sender.h"

#include <utility>

#include "fmt/format.h"

#include "common/check.h"
#include "common/coding.h"
#include "common/http_status.h"
#include "common/log.h"
#include "transport/pipeline.h"
#include "transport/stream_codec.h"

namespace mainstay::transport {

// The image file. The pool owns it while disk_ is busy, and the loop otherwise.
struct SnapshotSender::Source {
  std::shared_ptr<SpooledFile> image;
  std::unique_ptr<File> file;
  uint64_t size = 0;
  std::string chunk;
  Status status;
};

SnapshotSender::SnapshotSender(const LinkContext& context,
                               raft::Message message,
                               std::shared_ptr<SpooledFile> image,
                               UrlPicker& urls,
                               Done done)
    : context_(context),
      message_(std::move(message)),
      urls_(urls),
      done_(std::move(done)),
      source_(std::make_shared<Source>()),
      metrics_(std::make_unique<SnapshotMetrics>(
          context.metrics, "send", MetricLabels{{"To", HexId(message_.to.value())}})),
      began_(context.loop.clock().Now()),
      answer_deadline_(context.loop),
      disk_(context.loop, context.pool) {
  source_->image = std::move(image);
  disk_.Run(
      [source = source_] {
        StatusOr<std::unique_ptr<File>> file =
            source->image->files().Open(source->image->path(), OpenMode::kRead);
        if (!file.ok()) {
          source->status = file.status();
          return;
        }
        source->file = *std::move(file);
        const StatusOr<uint64_t> size = source->file->Size();
        source->status = size.status();
        source->size = size.ok() ? *size : 0;
      },
      [this] { Begin(); });
}

SnapshotSender::~SnapshotSender() = default;

void SnapshotSender::Begin() {
  if (!source_->status.ok() || urls_.size() == 0) {
    return Finish(urls_.size() == 0 ? "the member has no URL"
                                    : std::string(Message(source_->status)));
  }
  MS_LOG(kInfo, "sending database snapshot")
      .Unsigned("snapshot-index", message_.snapshot ? message_.snapshot->meta.index.value() : 0)
      .Hex("remote-peer-id", message_.to.value())
      .Unsigned("bytes", source_->size);
  url_ = urls_.Pick();
  net::ClientRequest request;
  request.method = "POST";
  request.path = "/raft/snapshot";
  request.headers = HeadersOf(context_.identity);
  request.headers.emplace_back("Content-Type", "application/octet-stream");
  AppendFrame(message_, &request.body);
  request.body_bytes = request.body.size() + source_->size;
  exchange_ = context_.posts.Start(url_, std::move(request), *this);
}

void SnapshotSender::OnDrained() {
  if (offset_ < source_->size && !disk_.busy()) {
    ReadNext();
  } else if (offset_ == source_->size && !answer_deadline_.armed()) {
    answer_deadline_.Set(kSnapshotAnswerMax, [this] { Finish("no answer"); });
  }
}

void SnapshotSender::ReadNext() {
  disk_.Run(
      [source = source_, offset = offset_] {
        const size_t n =
            static_cast<size_t>(std::min<uint64_t>(kSnapshotChunk, source->size - offset));
        source->status = source->file->ReadAt(offset, n, &source->chunk);
        if (source->status.ok() && source->chunk.size() != n) {
          source->status = DataLoss(source->image->path() + ": the file shrank");
        }
      },
      [this] {
        if (!source_->status.ok()) {
          return Finish(std::string(Message(source_->status)));
        }
        offset_ += source_->chunk.size();
        MS_CHECK_LE(offset_, source_->size);  // I1
        exchange_->Write(Buffer::Copy(source_->chunk));
      });
}

void SnapshotSender::OnHead(int status, const net::Headers&) {
  status_ = status;
}

void SnapshotSender::OnBody(std::string_view bytes) {
  answer_.append(bytes.substr(0, 512 - answer_.size()));
}

void SnapshotSender::OnEnd(const net::Ended& ended) {
  if (ended.ok() && status_ == kHttpNoContent) {
    return Finish({});
  }
  urls_.Failed(url_);
  if (SaysRemoved(status_, answer_)) {
    context_.host.OnRemoved(message_.to);
  }
  Finish(ended.ok() ? fmt::format("{} ({})", answer_.substr(0, answer_.find('\n')), status_)
                    : ended.reason);
}

void SnapshotSender::Finish(std::string failure) {
  MS_CHECK(done_ != nullptr);  // The outcome is reported once.
  if (failure.empty()) {
    metrics_->success.Add();
    metrics_->seconds.Observe(Seconds(context_.loop.clock().Now() - began_));
    MS_LOG(kInfo, "sent database snapshot")
        .Hex("remote-peer-id", message_.to.value())
        .Unsigned("bytes", source_->size);
  } else {
    metrics_->failures.Add();
    MS_LOG(kWarn, "failed to send database snapshot")
        .Hex("remote-peer-id", message_.to.value())
        .Unsigned("bytes", source_->size)
        .Error(failure);
  }
  std::exchange(done_, nullptr)(failure);
}

}  // namespace mainstay::transport
