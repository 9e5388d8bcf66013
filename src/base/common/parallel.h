// Runs start-up work on all cores, before the member's own threads exist.
#pragma once

#include <cstddef>
#include <functional>

namespace mainstay {

// How many threads help; more would wait for the disk.
size_t LoadingThreads();
// Runs `work` on `count` threads at once, this one included, and waits for all.
void RunOnThreads(size_t count, const std::function<void()>& work);

}  // namespace mainstay
