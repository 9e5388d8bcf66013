// Activity tells work that is stuck from work that merely takes long. A thread that computes uses
// CPU time, and so does a thread whose disk responds slowly. A thread that waits for a hung disk,
// or for a lock whose holder does, uses none.
//
// Threads     Any thread may open a Scope. Only one thread at a time may call Sample().
// Limits      At most kThreadsMax threads are observed at once. Further ones go unobserved.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>

namespace mainstay {

class Activity {
 public:
  static constexpr size_t kThreadsMax = 8;

  // Marks the calling thread as working during the object's lifetime. It makes no system call.
  class Scope {
   public:
    explicit Scope(Activity& activity);
    Scope(const Scope&) = delete;
    Scope& operator=(const Scope&) = delete;
    ~Scope();

   private:
    std::atomic<int>* slot_ = nullptr;
  };

  // Returns for how many consecutive calls some work has stood still. Work stands still if its
  // thread uses no CPU time, or if it is `queued` and no thread works.
  int64_t Sample(bool queued);

 private:
  struct Observed {
    int64_t cpu_ns = 0;
    int64_t still = 0;
  };
  std::array<std::atomic<int>, kThreadsMax> clocks_{};  // The working threads' CPU clocks, or 0.
  std::atomic<bool> began_{false};  // True if a Scope has begun since the last Sample().
  std::array<Observed, kThreadsMax> observed_{};
  int64_t unattended_ = 0;
};

}  // namespace mainstay
