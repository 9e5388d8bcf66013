#include "base/profile/cpu.h"

#include <sys/prctl.h>
#include <sys/time.h>
#include <sys/uio.h>
#include <ucontext.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdint>
#include <thread>

#include "base/profile/pprof.h"

namespace mainstay::profile {
namespace {

constexpr size_t kCpuSamplesMax = 32768;
constexpr size_t kFramesMax = 48;
constexpr int64_t kCpuPeriodUs = 10'000;
// Keeps the low 48 bits of a return address. On arm64, pointer authentication stores a signature in
// the upper bits, which must be removed.
constexpr uintptr_t kAddressMask = (uintptr_t{1} << 48) - 1;

struct RawStack {
  char thread[16];
  size_t depth;
  uintptr_t frames[kFramesMax];
};

}  // namespace

struct CpuSampler::Recording {
  std::atomic<size_t> count{0};
  RawStack stacks[kCpuSamplesMax];  // Left uninitialized, so that unused pages take no memory.
};

namespace {

std::atomic<bool> g_sampler_exists{false};
std::atomic<CpuSampler::Recording*> g_recording{nullptr};
std::atomic<int> g_running_handlers{0};

void WalkFrames(const mcontext_t& machine, RawStack& out) {
#if defined(__x86_64__)
  out.frames[0] = static_cast<uintptr_t>(machine.gregs[REG_RIP]);
  auto frame = static_cast<uintptr_t>(machine.gregs[REG_RBP]);
  auto lowest = static_cast<uintptr_t>(machine.gregs[REG_RSP]);
#elif defined(__aarch64__)
  out.frames[0] = machine.pc;
  uintptr_t frame = machine.regs[29];
  uintptr_t lowest = machine.sp;
#else
#error "The sampler knows the registers of x86-64 and arm64 only."
#endif
  constexpr uintptr_t kFrameBytesMax = 1 << 20;
  const pid_t self = ::getpid();
  for (out.depth = 1; out.depth < kFramesMax && frame - lowest < kFrameBytesMax; ++out.depth) {
    struct {
      uintptr_t caller_frame, return_address;
    } link{};
    const iovec to{&link, sizeof link}, from{reinterpret_cast<void*>(frame), sizeof link};
    if (::process_vm_readv(self, &to, 1, &from, 1, 0) != sizeof link || link.return_address == 0) {
      break;
    }
    out.frames[out.depth] = (link.return_address & kAddressMask) - 1;
    lowest = frame + sizeof link;
    frame = link.caller_frame;
  }
}

void OnProfilingSignal(int, siginfo_t*, void* context) {
  const int saved_errno = errno;
  g_running_handlers.fetch_add(1);
  if (CpuSampler::Recording* const recording = g_recording.load()) {
    if (const size_t at = recording->count.fetch_add(1); at < kCpuSamplesMax) {
      RawStack& stack = recording->stacks[at];
      stack.thread[0] = '\0';
      ::prctl(PR_GET_NAME, stack.thread);
      WalkFrames(static_cast<const ucontext_t*>(context)->uc_mcontext, stack);
    }
  }
  g_running_handlers.fetch_sub(1);
  errno = saved_errno;
}

// Stops the profiling timer and waits for running SIGPROF handlers to return. The handler stays
// installed, because a SIGPROF may still be pending and its default action kills the process.
void StopSampling() {
  const itimerval off{};
  ::setitimer(ITIMER_PROF, &off, nullptr);
  g_recording.store(nullptr);
  while (g_running_handlers.load() > 0) {
    std::this_thread::yield();
  }
}

}  // namespace

CpuSampler::CpuSampler() : recording_(new Recording) {}

CpuSampler::~CpuSampler() {
  StopSampling();
  g_sampler_exists.store(false);
}

StatusOr<std::unique_ptr<CpuSampler>> CpuSampler::Start() {
  if (g_sampler_exists.exchange(true)) {
    return FailedPrecondition("cpu profiling already in use");
  }
  std::unique_ptr<CpuSampler> sampler(new CpuSampler);
  g_recording.store(sampler->recording_.get());
  struct sigaction action{};
  action.sa_sigaction = OnProfilingSignal;
  action.sa_flags = SA_SIGINFO | SA_RESTART;
  const itimerval timer{{0, kCpuPeriodUs}, {0, kCpuPeriodUs}};
  if (::sigaction(SIGPROF, &action, nullptr) != 0 ||
      ::setitimer(ITIMER_PROF, &timer, nullptr) != 0) {
    return ErrnoStatus("profiling timer", errno);
  }
  return sampler;
}

std::string CpuSampler::Finish(std::chrono::nanoseconds duration) {
  StopSampling();
  StackProfile profile{.count_type = "samples",
                       .amount_type = "cpu",
                       .amount_unit = "nanoseconds",
                       .period = kCpuPeriodUs * 1000,
                       .duration = duration};
  const size_t count = recording_->count.load();
  for (size_t i = 0; i < std::min(count, kCpuSamplesMax); ++i) {
    const RawStack& stack = recording_->stacks[i];
    profile.samples.push_back(
        {{stack.frames, stack.frames + stack.depth}, 1, profile.period, stack.thread});
  }
  if (count > kCpuSamplesMax) {
    profile.comment = "The last " + std::to_string(count - kCpuSamplesMax) +
                      " samples did not fit. Request a shorter profile.";
  }
  return EncodePprof(profile);
}

}  // namespace mainstay::profile
