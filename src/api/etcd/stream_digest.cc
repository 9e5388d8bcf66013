#include "api/etcd/stream_digest.h"

#include <deque>
#include <utility>

#include "base/common/mutex.h"
#include "base/common/sha256.h"

namespace mainstay::api {

class StreamDigest::Queue {
 public:
  void Push(BufferChain chunk) {
    MutexLock lock(mu_);
    bytes_ += chunk.size();
    chunks_.push_back(std::move(chunk));
  }
  // Ensures that at most one hashing job is submitted to the worker pool at a time. Returns true if
  // there is no job yet. The caller must then submit a job, and call EndJob() if submitting fails.
  bool ClaimJob() {
    MutexLock lock(mu_);
    return !std::exchange(has_job_, true);
  }
  void EndJob() {
    MutexLock lock(mu_);
    has_job_ = false;
  }
  void RunJob() {
    MutexLock lock(mu_);
    while (!chunks_.empty() && !hashing_) {
      HashNext();
    }
    has_job_ = false;
  }
  void ReduceTo(size_t bytes_max) {
    MutexLock lock(mu_);
    while (bytes_ > bytes_max) {
      if (hashing_) {
        hashed_.wait(mu_);
      } else {
        HashNext();
      }
    }
  }
  std::string Finish() {
    ReduceTo(0);
    return sha_.Digest();
  }

 private:
  void HashNext() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_) {
    const BufferChain chunk = std::move(chunks_.front());
    chunks_.pop_front();
    hashing_ = true;
    mu_.unlock();
    for (const Buffer& part : chunk) {
      sha_.Add(part.view());
    }
    mu_.lock();
    hashing_ = false;
    bytes_ -= chunk.size();
    hashed_.notify_one();
  }

  // Not guarded by `mu_`. Only the thread that has set `hashing_` adds data to the hash.
  RunningSha256 sha_;
  Mutex mu_;
  CondVar hashed_;
  std::deque<BufferChain> chunks_ ABSL_GUARDED_BY(mu_);
  // Total size of `chunks_` and of the chunk that is being hashed.
  size_t bytes_ ABSL_GUARDED_BY(mu_) = 0;
  bool hashing_ ABSL_GUARDED_BY(mu_) = false;
  bool has_job_ ABSL_GUARDED_BY(mu_) = false;
};

StreamDigest::StreamDigest(WorkPool& pool) : pool_(pool), queue_(std::make_shared<Queue>()) {}

void StreamDigest::Add(BufferChain chunk, size_t waiting_bytes_max) {
  queue_->Push(std::move(chunk));
  const auto job = [weak = std::weak_ptr<Queue>(queue_)] {
    if (const std::shared_ptr<Queue> queue = weak.lock()) {
      queue->RunJob();
    }
  };
  if (waiting_bytes_max > 0 && queue_->ClaimJob() && !pool_.TrySubmit(job)) {
    queue_->EndJob();
  }
  queue_->ReduceTo(waiting_bytes_max);
}

std::string StreamDigest::Finish() {
  return queue_->Finish();
}

}  // namespace mainstay::api
