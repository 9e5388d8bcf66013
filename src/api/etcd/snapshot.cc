// Handler of Maintenance.Snapshot, which streams the member's state as an etcd snapshot file. The
// file is generated on a worker pool while the client reads it. Nothing is written to disk, so a
// snapshot works on a full disk and does not slow down WAL syncs.
#include <algorithm>
#include <atomic>
#include <chrono>
#include <optional>
#include <utility>

#include "api/etcd/caller.h"
#include "api/etcd/maintenance.h"
#include "api/etcd/response_streamer.h"
#include "api/etcd/stream_digest.h"
#include "api/rpc/handler_util.h"
#include "base/common/coding.h"
#include "base/env/this_thread.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::api::maintenance {
namespace {

constexpr size_t kChunkBytes = 32 << 10;  // etcd uses the same chunk size.
constexpr size_t kChunksPerStep = 8;

struct EncodedChunk {
  Buffer message;
  Buffer blob;  // The snapshot bytes, as a slice of `message`.
};

// Encodes a SnapshotResponse by hand, which saves one copy of `blob`. As in etcd, the response has
// no header.
EncodedChunk EncodeChunk(uint64_t remaining, std::string_view blob, std::string_view version) {
  using Response = etcdserverpb::SnapshotResponse;
  const size_t size = VarintFieldSize(Response::kRemainingBytesFieldNumber, remaining) +
                      BytesFieldSize(Response::kBlobFieldNumber, blob.size()) +
                      BytesFieldSize(Response::kVersionFieldNumber, version.size());
  MutableBuffer out(size);
  char* at = PutVarintField(out.data(), Response::kRemainingBytesFieldNumber, remaining);
  at = PutBytesField(at, Response::kBlobFieldNumber, blob);
  PutBytesField(at, Response::kVersionFieldNumber, version);
  const Buffer message = std::move(out).Finish(size);
  return {message, message.Within({at - blob.size(), blob.size()})};
}

// The state of one snapshot download. Next() runs on the worker pool and produces the next
// messages.
class Sending {
 public:
  Sending(Services& services, Caller caller, std::string version)
      : services_(services),
        caller_(std::move(caller)),
        version_(std::move(version)),
        began_(services.clock().Now()),
        revision_(services.server().View().revision()),
        digest_(services.maintenance_pool()) {}
  Sending(const Sending&) = delete;
  Sending& operator=(const Sending&) = delete;
  ~Sending() {
    const std::chrono::duration<double> took = services_.clock().Now() - began_;
    services_.metrics().snapshot_seconds->Observe(took.count());
  }

  // Makes a running Next() return early because the client has gone. This method is thread-safe.
  void Abandon() { abandoned_.store(true); }

  ResponseStreamer::Step Next() {
    ResponseStreamer::Step step;
    // Abort the download if this member's store is damaged or differs from the other members'
    // stores. The finished snapshot would have a valid checksum, so the client could not tell that
    // the data is wrong.
    if (!services_.server().store_ok()) {
      return {.parts = {}, .done = true, .status = ToStatus(Error::kStoreFault)};
    }
    if (const Error error = caller_.Check({.access = member::Access::kAdmin});
        error != Error::kOk) {
      return {.parts = {}, .done = true, .status = ToStatus(error)};
    }
    if (KeepsReplacedStoreTooLong()) {
      step.read_error =
          absl::AbortedError("the snapshot keeps a store alive that has been replaced");
      return step;
    }
    YieldWhenPreempted pace;
    mainstay::Status status = snapshot_ == nullptr ? Open() : mainstay::Status();
    BufferChain blobs;
    for (size_t i = 0; status.ok() && i < kChunksPerStep && sent_ < snapshot_->size(); ++i) {
      status = AddChunk(&step, &blobs);
    }
    // Normally a second thread computes the snapshot's checksum. While clients are writing, compute
    // it on this thread instead, so that the download uses at most one core.
    const bool throttle = OthersWrite();
    digest_.Add(std::move(blobs),
                throttle ? 0 : services_.server().options().budgets.unhashed_bytes);
    if (absl::IsCancelled(status)) {
      step.done = true;  // The client has gone.
    } else if (!status.ok()) {
      MS_LOG(kError, "failed to make a snapshot").Error(Message(status));
      step.done = true;
      step.status = ReadFailureStatus(status);
    } else if (sent_ == snapshot_->size()) {
      step.parts.emplace_back(EncodeChunk(0, digest_.Finish(), version_).message);
      step.done = true;
    }
    if (throttle) {
      pace.EndStep();
    }
    return step;
  }

 private:
  // Returns true if this download has been reading an obsolete store for longer than
  // slow_snapshot_period. A store becomes obsolete when the member installs a Raft snapshot. The
  // download must then end even if the client reads quickly, because it keeps the old store's
  // memory and files from being freed.
  bool KeepsReplacedStoreTooLong() {
    const MonoTime now = services_.clock().Now();
    if (snapshot_ == nullptr || services_.server().stores_installed() == stores_installed_) {
      current_at_ = now;
    }
    return now - current_at_ > services_.options().slow_snapshot_period;
  }
  // Returns true if clients are writing, judged by a revision change within about the last second.
  // Next() then slows the snapshot download to leave CPU time for those writes.
  bool OthersWrite() {
    const MonoTime now = services_.clock().Now();
    if (const int64_t revision = services_.server().View().revision(); revision != revision_) {
      revision_ = revision;
      throttle_until_ = now + std::chrono::seconds(1);
    }
    return now < throttle_until_;
  }
  // Freezes a view of the store's current state and opens it as a snapshot. The first Next() calls
  // this method, and the constructor does not. A client that is not reading can delay the first
  // Next() for minutes, and the view would keep obsolete files on disk all that time.
  mainstay::Status Open() {
    stores_installed_ = services_.server().stores_installed();
    MS_ASSIGN_OR_RETURN(snapshot_, services_.open_snapshot()(services_.server().PinState(),
                                                             WorkControl(abandoned_)));
    return {};
  }
  mainstay::Status AddChunk(ResponseStreamer::Step* step, BufferChain* blobs) {
    MS_RETURN_IF_ERROR(snapshot_->Read(kChunkBytes, &blob_));
    sent_ += blob_.size();
    EncodedChunk chunk = EncodeChunk(snapshot_->size() - sent_, blob_, version_);
    step->parts.emplace_back(std::move(chunk.message));
    blobs->Append(std::move(chunk.blob));
    return {};
  }

  Services& services_;
  const Caller caller_;
  const std::string version_;
  const MonoTime began_;
  std::unique_ptr<ByteStream> snapshot_;
  std::string blob_;
  uint64_t sent_ = 0;
  // The value of Server::stores_installed() when Open() ran. If that counter changes, the member
  // has installed a Raft snapshot, and this download still reads the old store.
  uint64_t stores_installed_ = 0;
  // The last time at which this download was known to read the member's current store. It stops
  // advancing when the member installs a Raft snapshot, which replaces the store.
  MonoTime current_at_{0};
  int64_t revision_;  // The latest store revision that OthersWrite() has seen.
  MonoTime throttle_until_{0};
  StreamDigest digest_;
  std::atomic<bool> abandoned_{false};
};

class SnapshotHandler : public StreamHandler {
 public:
  explicit SnapshotHandler(Call& call) : call_(call) {}
  SnapshotHandler(const SnapshotHandler&) = delete;
  SnapshotHandler& operator=(const SnapshotHandler&) = delete;
  ~SnapshotHandler() override {
    if (sending_ != nullptr) {
      sending_->Abandon();
    }
  }
  void OnMessage(Buffer) override {
    if (!Permitted(call_.shared_from_this(), member::Access::kAdmin)) {
      return;
    }
    Services& services = call_.loop().services();
    std::shared_ptr<void> slot = services.ReserveSnapshotSlot();
    if (slot == nullptr) {
      return FinishError(call_.shared_from_this(), Error::kTooManyRequests);
    }
    member::Server& server = ServerOf(call_);
    sending_ =
        std::make_shared<Sending>(services, Caller(call_), server.GetStatus().storage_version);
    // Move `slot`, this download's share of the `snapshots_max` limit, into the lambda. The
    // download then counts toward the limit until its last job on the worker pool has finished,
    // even if the call ends earlier.
    streamer_.emplace(call_, ResponseStreamer::Mode::kMessages, services.maintenance_pool(),
                      [sending = sending_, slot = std::move(slot)] { return sending->Next(); });
    streamer_->EndIfSlow(
        services.options().slow_snapshot_period, [] { return true; }, Error::kTimeout);
    streamer_->Start();
  }
  void OnWritten(size_t bytes) override {
    if (streamer_.has_value()) {
      streamer_->OnWritten(bytes);
    }
  }

 private:
  Call& call_;
  std::shared_ptr<Sending> sending_;
  std::optional<ResponseStreamer> streamer_;
};

}  // namespace

std::unique_ptr<StreamHandler> Snapshot(const CallPtr& call) {
  return std::make_unique<SnapshotHandler>(*call);
}

}  // namespace mainstay::api::maintenance
