#include <condition_variable>
#include <deque>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>
#include <vector>

#include "base/env/executor.h"
#include "base/env/this_thread.h"

namespace mainstay {
namespace {

class ThreadPool : public WorkPool {
 public:
  ThreadPool(const std::string& name, int threads, size_t pending_max, bool yields)
      : pending_max_(pending_max) {
    for (int i = 0; i < threads; ++i) {
      threads_.emplace_back([this, yields, name = name + "-" + std::to_string(i)] {
        NameThisThread(name);
        Run(yields);
      });
    }
  }
  ~ThreadPool() override {
    {
      std::lock_guard lock(mu_);
      stop_ = true;
    }
    wake_.notify_all();
    for (std::thread& thread : threads_) {
      thread.join();
    }
  }
  bool TrySubmit(absl::AnyInvocable<void()> work) override {
    {
      std::lock_guard lock(mu_);
      if (stop_ || pending_.size() >= pending_max_) {
        return false;
      }
      pending_.push_back(std::move(work));
    }
    wake_.notify_one();
    return true;
  }

 private:
  void Run(bool yields) {
    std::unique_lock lock(mu_);
    while (true) {
      wake_.wait(lock, [this] { return stop_ || !pending_.empty(); });
      if (pending_.empty()) {
        return;
      }
      absl::AnyInvocable<void()> work = std::move(pending_.front());
      pending_.pop_front();
      lock.unlock();
      std::optional<YieldWhenPreempted> pace;
      if (yields) {
        pace.emplace();
      }
      work();
      work = nullptr;
      if (pace) {
        pace->EndStep();
      }
      lock.lock();
    }
  }

  const size_t pending_max_;
  std::mutex mu_;
  std::condition_variable wake_;
  std::deque<absl::AnyInvocable<void()>> pending_;
  bool stop_ = false;
  std::vector<std::thread> threads_;
};

}  // namespace

std::unique_ptr<WorkPool> NewThreadPool(std::string name,
                                        int threads,
                                        size_t pending_max,
                                        bool yields) {
  return std::make_unique<ThreadPool>(name, threads, pending_max, yields);
}

}  // namespace mainstay
