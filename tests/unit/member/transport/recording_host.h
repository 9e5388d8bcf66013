// RecordingHost takes the place of a member in transport tests. It records the messages, snapshots
// and events that the transport delivers, and lets a test wait for them.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/common/mutex.h"
#include "base/env/file_system.h"
#include "base/env/spooled_file.h"
#include "member/transport/peers.h"

namespace mainstay::transport {

// Returns a SnapshotSource that yields the bytes of `file`, whichever snapshot format is requested.
// To simulate a truncated snapshot, pass a nonzero `missing`. The source then reports a size that
// is `missing` bytes larger than the file.
inline SnapshotSource SnapshotSourceOf(const SpooledFile& file, uint64_t missing = 0) {
  struct FileBytes : ByteStream {
    FileBytes(const SpooledFile& of, uint64_t more)
        : from(of.files().Open(of.path(), OpenMode::kRead).value()),
          bytes(from->Size().value() + more) {}
    uint64_t size() const override { return bytes; }
    Status Read(size_t length, std::string* out) override {
      return from->ReadAt(std::exchange(at, at + length), length, out);
    }
    std::unique_ptr<File> from;
    uint64_t bytes, at = 0;
  };
  return {std::make_unique<FileBytes>(file, missing), std::make_unique<FileBytes>(file, missing)};
}

class RecordingHost : public Host {
 public:
  explicit RecordingHost(std::string spool_dir = {}) : spool_dir_(std::move(spool_dir)) {}

  std::string LineageClaimFor(MemberId) const override { return "a claim"; }
  Status AdmitLineage(MemberId, std::string_view) override { return absl::OkStatus(); }
  bool Refuses(MemberId) const override { return false; }
  bool OnMessage(raft::Message message) override {
    return Update([&] {
      if (deaf_) {
        return false;
      }
      messages_.push_back(std::move(message));
      return true;
    });
  }
  StatusOr<std::unique_ptr<SnapshotSink>> OnSnapshot(raft::Message message,
                                                     SnapshotFormat format) override {
    Event(message.from, format == SnapshotFormat::kSegments ? "segments" : "database");
    return std::make_unique<RecordingSink>(*this, std::move(message));
  }
  // Called when a snapshot has been received completely.
  virtual void OnWholeSnapshot(raft::Message message, std::shared_ptr<SpooledFile> file) {
    Update([&] {
      snapshots_.emplace_back(std::move(message), std::move(file));
      return true;
    });
  }
  void OnSnapshotSent(MemberId to, bool ok) override { Event(to, ok ? "sent" : "not sent"); }
  void OnUnreachable(MemberId peer) override { Event(peer, "unreachable"); }
  void OnConnected(MemberId peer) override { Event(peer, "connected"); }
  void OnDisconnected(MemberId peer) override { Event(peer, "disconnected"); }
  void OnRemoved(MemberId) override { Event({}, "removed"); }
  void OnLineageRefused(MemberId) override {}
  void OnUnknownCaller(const std::vector<std::string>&, bool) override {}
  void OnCall(MemberId from, Call call, absl::AnyInvocable<void(CallResponse)> done) override {
    Event(from, call.method + " " + call.path + " " + call.body);
    if (response) {
      done(response(call));
    }
  }

  // ---- Methods for tests. They are thread-safe.
  // Waits until `enough()` is true. Returns false if that takes longer than `patience`.
  bool Wait(const std::function<bool()>& enough,
            std::chrono::seconds patience = std::chrono::seconds(20)) {
    MutexLock lock(mu_);
    return changed_.wait_for(mu_, patience, enough);
  }
  // Waits until the event `what` has occurred `count` times for `peer`. Returns false on a timeout.
  bool WaitForEvent(MemberId peer, const std::string& what, size_t count = 1) {
    return Wait([&] { return events_[{peer, what}] >= count; });
  }
  size_t CountOf(MemberId peer, const std::string& what) {
    MutexLock lock(mu_);
    return events_[{peer, what}];
  }
  bool WaitForMessages(size_t count) {
    return Wait([&] { return messages_.size() >= count; });
  }
  std::vector<raft::Message> TakeMessages() {
    MutexLock lock(mu_);
    return std::exchange(messages_, {});
  }
  auto TakeSnapshots() {
    MutexLock lock(mu_);
    return std::exchange(snapshots_, {});
  }
  bool WaitForSnapshots(size_t count) {
    return Wait([&] { return snapshots_.size() >= count; });
  }
  // While `deaf` is true, OnMessage() rejects all messages.
  void SetDeaf(bool deaf) {
    MutexLock lock(mu_);
    deaf_ = deaf;
  }

  // The status with which every received snapshot finishes. Set this field and `response` before
  // the transport starts.
  Status snapshot_status;
  // Computes the response to a peer call. If it is empty, calls never get a response.
  std::function<CallResponse(const Call&)> response;

 private:
  class RecordingSink : public SnapshotSink {
   public:
    RecordingSink(RecordingHost& host, raft::Message message)
        : host_(host),
          message_(std::move(message)),
          spooled_(std::make_shared<SpooledFile>(
              PosixFileSystem(), host.spool_dir_ + "/spool-" + std::to_string(++host.spools_))),
          file_(PosixFileSystem().Open(spooled_->path(), OpenMode::kCreate).value()) {}
    ~RecordingSink() override { host_.Event(message_.from, "sink closed"); }
    void Write(std::vector<Buffer> chunks, Done done) override {
      Status status;
      for (const Buffer& chunk : chunks) {
        status.Update(file_->WriteAt(file_->Size().value(), chunk.view()));
      }
      done(status);
    }
    void Finish(Done done) override {
      host_.OnWholeSnapshot(message_, spooled_);
      done(host_.snapshot_status);
    }

   private:
    RecordingHost& host_;
    const raft::Message message_;
    const std::shared_ptr<SpooledFile> spooled_;
    const std::unique_ptr<File> file_;
  };

  template <class Work>
  bool Update(Work work) {
    MutexLock lock(mu_);
    const bool out = work();
    changed_.notify_all();
    return out;
  }
  void Event(MemberId peer, const std::string& what) {
    Update([&] { return ++events_[{peer, what}] > 0; });
  }

  const std::string spool_dir_;
  int spools_ = 0;
  Mutex mu_;
  CondVar changed_;
  bool deaf_ = false;
  std::vector<raft::Message> messages_;
  std::vector<std::pair<raft::Message, std::shared_ptr<SpooledFile>>> snapshots_;
  std::map<std::pair<MemberId, std::string>, size_t> events_;
};

}  // namespace mainstay::transport
