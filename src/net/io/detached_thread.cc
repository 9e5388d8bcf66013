#include "net/io/detached_thread.h"

#include <pthread.h>

#include <memory>
#include <utility>

#include "base/env/this_thread.h"

namespace mainstay::net {

Status RunDetached(const char* name, absl::AnyInvocable<void()> work) {
  struct Job {
    const char* name;
    absl::AnyInvocable<void()> work;
  };
  auto job = std::make_unique<Job>(Job{name, std::move(work)});
  // Use pthreads directly, because std::thread throws if the thread cannot be created.
  pthread_attr_t attributes;
  pthread_attr_init(&attributes);
  pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
  pthread_t thread;
  const int error = ::pthread_create(
      &thread, &attributes,
      [](void* raw) -> void* {
        const std::unique_ptr<Job> mine(static_cast<Job*>(raw));
        NameThisThread(mine->name);
        mine->work();
        return nullptr;
      },
      job.get());
  pthread_attr_destroy(&attributes);
  if (error != 0) {
    return ErrnoStatus("pthread_create", error);
  }
  [[maybe_unused]] Job* const taken = job.release();
  return absl::OkStatus();
}

}  // namespace mainstay::net
