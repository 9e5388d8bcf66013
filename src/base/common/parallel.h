// Runs one function on several threads at once. A member uses this at startup, to load its key
// index from disk faster.
#pragma once

#include <cstddef>
#include <functional>

namespace mainstay {

// Returns how many threads should load the key index from disk: one per core, but at most 4. More
// threads would only wait for the disk.
size_t LoadingThreads();
// Runs `work` on `count` threads concurrently, including the calling thread, and waits for all of
// them to finish.
void RunOnThreads(size_t count, const std::function<void()>& work);

}  // namespace mainstay
