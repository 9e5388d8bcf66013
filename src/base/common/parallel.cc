#include "base/common/parallel.h"

#include <algorithm>
#include <thread>
#include <vector>

namespace mainstay {

size_t LoadingThreads() {
  return std::clamp<size_t>(std::thread::hardware_concurrency(), 1, 4);
}

void RunOnThreads(size_t count, const std::function<void()>& work) {
  std::vector<std::thread> others;
  for (size_t i = 1; i < count; ++i) {
    others.emplace_back(work);
  }
  work();
  for (std::thread& thread : others) {
    thread.join();
  }
}

}  // namespace mainstay
