// Runs startup work on several cores, before the member has started its own threads.
#pragma once

#include <cstddef>
#include <functional>

namespace mainstay {

// Returns how many threads to use for loading data: one per core, but at most 4. More threads would
// only wait for the disk.
size_t LoadingThreads();
// Runs `work` on `count` threads concurrently, including the calling thread, and waits for all of
// them to finish.
void RunOnThreads(size_t count, const std::function<void()>& work);

}  // namespace mainstay
