// An LD_PRELOAD library that gives a group of processes one wall clock, which a test moves forward.
//
// SHIFTED_CLOCK_FILE names a file with the shift in seconds, as a 64-bit integer. Every process maps
// that file, so all see a new shift at the same instant. The monotonic clocks stay as they are.
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <pthread.h>
#include <semaphore.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <string_view>

// The symbol names come from asm labels, to avoid conflicts with the system's declarations.
extern "C" {
int ShiftedClockTime(clockid_t clock, timespec* out) __asm__("clock_gettime");
int ShiftedTimeOfDay(timeval* out, void* zone) __asm__("gettimeofday");
time_t ShiftedTime(time_t* out) __asm__("time");
int ShiftedWait(pthread_cond_t* condition,
                pthread_mutex_t* mutex,
                const timespec* deadline) __asm__("pthread_cond_timedwait");
int ShiftedSemaphoreWait(sem_t* semaphore, const timespec* deadline) __asm__("sem_timedwait");
int ShiftedStat(const char* path, struct stat* out) __asm__("stat");
intptr_t ShiftedSystemCall(intptr_t number,
                           intptr_t a,
                           intptr_t b,
                           intptr_t c,
                           const timespec* d,
                           intptr_t e,
                           intptr_t f) __asm__("syscall");
}

namespace {

// Both are null until Start() has run. The allocator reads the clock earlier than that.
const std::atomic<int64_t>* shift = nullptr;
decltype(&ShiftedClockTime) real_clock_time = nullptr;

int64_t ShiftSeconds() {
  return shift != nullptr ? shift->load() : 0;
}

[[gnu::constructor]] void Start() {
  const char* const path = std::getenv("SHIFTED_CLOCK_FILE");
  const int fd = path != nullptr ? ::open(path, O_RDONLY) : -1;
  void* const mapped = ::mmap(nullptr, sizeof *shift, PROT_READ, MAP_SHARED, fd, 0);
  if (mapped == MAP_FAILED) {
    std::perror("cannot map SHIFTED_CLOCK_FILE");
    std::abort();
  }
  ::close(fd);
  shift = static_cast<const std::atomic<int64_t>*>(mapped);
  real_clock_time =
      reinterpret_cast<decltype(real_clock_time)>(::dlsym(RTLD_NEXT, "clock_gettime"));
}

}  // namespace

int ShiftedClockTime(clockid_t clock, timespec* out) {
  const int result = real_clock_time != nullptr
                         ? real_clock_time(clock, out)
                         : static_cast<int>(::syscall(SYS_clock_gettime, clock, out));
  if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
    out->tv_sec += ShiftSeconds();
  }
  return result;
}

int ShiftedTimeOfDay(timeval* out, void* /*zone*/) {
  timespec now{};
  const int result = ShiftedClockTime(CLOCK_REALTIME, &now);
  *out = {.tv_sec = now.tv_sec, .tv_usec = now.tv_nsec / 1000};
  return result;
}

time_t ShiftedTime(time_t* out) {
  timeval now{};
  ShiftedTimeOfDay(&now, nullptr);
  if (out != nullptr) {
    *out = now.tv_sec;
  }
  return now.tv_sec;
}

// The kernel compares the deadline with the real clock. RocksDB's timer waits in this way.
int ShiftedWait(pthread_cond_t* condition, pthread_mutex_t* mutex, const timespec* deadline) {
  constexpr time_t kLongestUptime = 1'000'000'000;
  if (deadline->tv_sec < kLongestUptime) {
    return ::pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, deadline);
  }
  const timespec real{.tv_sec = deadline->tv_sec - ShiftSeconds(), .tv_nsec = deadline->tv_nsec};
  return ::pthread_cond_clockwait(condition, mutex, CLOCK_REALTIME, &real);
}

// A Python that was built for an older C library waits in this way, such as conda-forge's.
int ShiftedSemaphoreWait(sem_t* semaphore, const timespec* deadline) {
  const timespec real{.tv_sec = deadline->tv_sec - ShiftSeconds(), .tv_nsec = deadline->tv_nsec};
  return ::sem_clockwait(semaphore, CLOCK_REALTIME, &real);
}

// Abseil gives the kernel its deadlines directly. gRPC's timers wait in this way, so a client would
// otherwise never reconnect after the clock has moved forward.
intptr_t ShiftedSystemCall(intptr_t number,
                           intptr_t a,
                           intptr_t b,
                           intptr_t c,
                           const timespec* d,
                           intptr_t e,
                           intptr_t f) {
  // The allocator makes system calls before Start() runs. A guarded static would make one itself.
  static std::atomic<decltype(&::syscall)> real_call{nullptr};
  if (real_call == nullptr) {
    real_call = reinterpret_cast<decltype(&::syscall)>(::dlsym(RTLD_NEXT, "syscall"));
  }
  if (number == SYS_futex && (b & FUTEX_CLOCK_REALTIME) != 0 && d != nullptr) {
    const timespec real{.tv_sec = d->tv_sec - ShiftSeconds(), .tv_nsec = d->tv_nsec};
    return real_call.load()(number, a, b, c, &real, e, f);
  }
  return real_call.load()(number, a, b, c, d, e, f);
}

// A backup target deletes unfinished files that are an hour old, so their age must be right. Other
// files keep their times, because a time that changes at every call would look like a new file.
int ShiftedStat(const char* path, struct stat* out) {
  const int result = ::fstatat(AT_FDCWD, path, out, 0);
  if (result == 0 && std::string_view(path).ends_with(".put")) {
    out->st_mtim.tv_sec += ShiftSeconds();
  }
  return result;
}
