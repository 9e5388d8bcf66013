// Runs one function on several threads at once. A member uses this at startup, to load its key
// index from disk faster.
#pragma once

#include <cstddef>
#include <functional>
#include <future>

namespace mainstay {

// Returns how many threads should load the key index from disk: one per core, but at most 4. More
// threads would only wait for the disk. Returns 1 inside a SingleThreadedScope.
size_t LoadingThreads();
// Runs `work` on `count` threads concurrently, including the calling thread, and waits for all of
// them to finish.
void RunOnThreads(size_t count, const std::function<void()>& work);
// Returns the std::async() policy for work that can overlap with the caller's own work. The work
// gets a new thread, except inside a SingleThreadedScope, where it runs when the caller waits.
std::launch HelperThreadPolicy();

// While this object exists, the thread that created it loads stores without starting other threads.
// The simulator needs this to be deterministic. Scopes may be nested.
class SingleThreadedScope {
 public:
  SingleThreadedScope();
  ~SingleThreadedScope();
  SingleThreadedScope(const SingleThreadedScope&) = delete;
  SingleThreadedScope& operator=(const SingleThreadedScope&) = delete;
};

}  // namespace mainstay
