#include "base/common/parallel.h"

#include <algorithm>
#include <thread>
#include <vector>

#include "base/common/resources.h"

namespace mainstay {
namespace {

// The number of SingleThreadedScope objects that exist on this thread.
thread_local int single_threaded_scopes = 0;

}  // namespace

SingleThreadedScope::SingleThreadedScope() {
  ++single_threaded_scopes;
}

SingleThreadedScope::~SingleThreadedScope() {
  --single_threaded_scopes;
}

size_t LoadingThreads() {
  return single_threaded_scopes > 0 ? 1 : std::min<size_t>(ProcessResources().processors, 4);
}

std::launch HelperThreadPolicy() {
  return single_threaded_scopes > 0 ? std::launch::deferred : std::launch::async;
}

void RunOnThreads(size_t count, const std::function<void()>& work) {
  std::vector<std::jthread> others;  // Their destructors wait for them.
  for (size_t i = 1; i < count; ++i) {
    others.emplace_back(work);
  }
  work();
}

}  // namespace mainstay
