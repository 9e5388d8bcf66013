#include "net/io/loop.h"

#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>

#include "base/common/log.h"
#include "base/env/this_thread.h"

namespace mainstay::net {

namespace {
constexpr std::chrono::nanoseconds kTick = std::chrono::seconds(1);

// How long LockLoop() spins on the loop's mutex before it blocks. The mutex lets several threads
// take turns at running the loop. It is usually released within this time, so spinning is cheaper
// than going to sleep.
constexpr std::chrono::nanoseconds kTurnSpin = std::chrono::microseconds(30);

// An iteration has up to four slices of this length. The first handles events as they come, the
// second serves the waiting connections that have used the loop least, and the third serves those
// that have waited longest. The fourth serves handshakes. A slice ends only between two connections.
constexpr std::chrono::nanoseconds kSlice = std::chrono::microseconds(250);
// Stands for a call to OnFlush() in a set of epoll events. epoll never reports this bit.
constexpr uint32_t kFlushEvent = EPOLLET;

// Each epoll event carries a 64-bit tag that identifies its Pollable. The low 48 bits are the
// Pollable's address, and the high bits are a sequence number. Without the sequence number, a late
// event for a destroyed Pollable could reach a new one at the same address.
constexpr int kAddressBits = 48;

uint64_t TagOf(const Pollable* item, uint64_t number) {
  return reinterpret_cast<uintptr_t>(item) | number << kAddressBits;
}
Pollable* ItemOf(uint64_t tag) {
  return reinterpret_cast<Pollable*>(tag & ((uint64_t{1} << kAddressBits) - 1));
}

}  // namespace

Loop::Loop(std::string name, Clock& clock) : name_(std::move(name)), clock_(clock) {}

Loop::~Loop() {
  Stop();
  if (epoll_ >= 0) {
    ::close(epoll_);
  }
}

Status Loop::Start() {
  epoll_ = ::epoll_create1(EPOLL_CLOEXEC);
  turn_->event = ::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  turn_->loop = this;
  if (epoll_ < 0 || turn_->event < 0) {
    return ErrnoStatus("event loop", errno);
  }
  epoll_event event{};
  // With EPOLLET, each write to the eventfd wakes the loop, so no read() is needed.
  event.events = EPOLLIN | EPOLLET;
  event.data.u64 = 0;
  if (::epoll_ctl(epoll_, EPOLL_CTL_ADD, turn_->event, &event) != 0) {
    return ErrnoStatus("event loop", errno);
  }
  now_ = clock_.Now();
  next_tick_ = now_ + kTick;
  thread_ = std::thread([this] { Run(); });
  return absl::OkStatus();
}

void Loop::Stop() {
  if (thread_.joinable()) {
    stop_.store(true);
    turn_->RunOnOwnThread();
    thread_.join();
  }
}

// The main loop of the dedicated thread.
void Loop::Run() {
  NameThisThread(name_);
  UseShortTimeSlice();
  std::array<epoll_event, 256> events;
  for (int wait_ms = 0; !stop_.load();) {
    const int n = ::epoll_wait(epoll_, events.data(), static_cast<int>(events.size()), wait_ms);
    const InlineRunner inline_runner;
    wait_ms = RunTurn({events.data(), static_cast<size_t>(std::max(n, 0))});
  }
  Finish();
}

void Loop::Post(absl::AnyInvocable<void()> work) {
  bool first;
  {
    MutexLock lock(mu_);
    first = !std::exchange(long_work_posted_, true);
    posted_.push_back(std::move(work));
  }
  if (first) {
    turn_->RunOnOwnThread();
  }
}

void Loop::PostShort(absl::AnyInvocable<void()> work) {
  bool first;
  {
    MutexLock lock(mu_);
    first = posted_.empty();
    posted_.push_back(std::move(work));
  }
  if (first && !InlineRunner::Offer(turn_)) {
    turn_->RunOnOwnThread();
  }
}

Loop::Turn::~Turn() {
  if (event >= 0) {
    ::close(event);
  }
}

void Loop::Turn::RunOnOwnThread() {
  const uint64_t one = 1;
  // Ignore the result. The write could fail only if the eventfd's counter overflowed, which would
  // take 2^64 wake-ups.
  [[maybe_unused]] const ssize_t n = ::write(event, &one, sizeof one);
}

void Loop::Turn::RunInline() {
  const std::unique_lock lock(running, std::try_to_lock);
  if (!lock.owns_lock()) {
    // The calling thread cannot run its posted work itself, because another thread is running the
    // loop. That thread may already be past the step that runs posted work, so wake the loop for
    // one more iteration.
    RunOnOwnThread();
  } else if (loop != nullptr) {
    loop->RunInline();
  }
}

void Loop::RunInline() {
  if (HasBacklog()) {
    // The calling thread has only posted a short job, and must not be held up by flushing the
    // pending output of connections. Wake the loop's own thread to do both instead.
    return turn_->RunOnOwnThread();
  }
  if (!TakePosted(/*only_short=*/true)) {
    return;  // Post() wakes the loop's own thread, which runs all of the work in order.
  }
  now_ = clock_.Now();
  RunTaken();
  FinishTurn();
  if (HasBacklog() || (!timers_.empty() && timers_.begin()->first < sleeps_until_)) {
    turn_->RunOnOwnThread();
  }
}

Loop::Timer Loop::After(std::chrono::nanoseconds delay, absl::AnyInvocable<void()> work) {
  const MonoTime now = clock_.Now();
  return timers_.emplace(delay > kNever - now ? kNever : now + delay, std::move(work));
}

bool Loop::Add(std::unique_ptr<Pollable> item) {
  epoll_event event{};
  event.events = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET;
  event.data.u64 = TagOf(item.get(), ++items_added_);
  if (::epoll_ctl(epoll_, EPOLL_CTL_ADD, item->fd(), &event) != 0) {
    MS_LOG(kWarn, "failed to add a file descriptor to epoll")
        .Error(Message(ErrnoStatus("epoll_ctl", errno)));
    return false;
  }
  Pollable* key = item.get();
  items_.emplace(key, Item{std::move(item), event.data.u64});
  return true;
}

void Loop::Remove(Pollable* item) {
  const auto found = items_.find(item);
  if (found == items_.end()) {
    return;
  }
  ::epoll_ctl(epoll_, EPOLL_CTL_DEL, item->fd(), nullptr);
  removed_.push_back(std::move(found->second.owned));
  items_.erase(found);
}

void Loop::MarkDirty(Pollable* item) {
  dirty_.push_back(item);
}

// Returns how many milliseconds the loop may sleep. The loop must wake up for the next timer, and
// once a second to call OnTick().
int Loop::PlanSleep() {
  sleeps_until_ = timers_.empty() ? next_tick_ : std::min(next_tick_, timers_.begin()->first);
  if (HasBacklog()) {
    return 0;  // Do not sleep, because some connections still have input or output.
  }
  const auto left = std::chrono::ceil<std::chrono::milliseconds>(sleeps_until_ - clock_.Now());
  return static_cast<int>(std::clamp<int64_t>(left.count(), 0, 1000));
}

// Moves the posted work to `running_` and returns true. With `only_short`, takes nothing and returns
// false if any of the work came from Post().
bool Loop::TakePosted(bool only_short) {
  MutexLock lock(mu_);
  if (only_short && long_work_posted_) {
    return false;
  }
  long_work_posted_ = false;
  running_.swap(posted_);
  return true;
}

void Loop::RunTaken() {
  for (absl::AnyInvocable<void()>& work : running_) {
    work();
  }
  running_.clear();
}

void Loop::RunTimers() {
  while (!timers_.empty() && timers_.begin()->first <= now_) {
    absl::AnyInvocable<void()> work = std::move(timers_.begin()->second);
    timers_.erase(timers_.begin());
    work();
  }
  if (now_ >= next_tick_) {
    next_tick_ = now_ + kTick;
    std::vector<Pollable*> all;
    all.reserve(items_.size());
    for (auto& [item, held] : items_) {
      held.used /= 2;
      all.push_back(item);
    }
    for (Pollable* item : all) {
      if (items_.contains(item)) {
        item->OnTick(now_);
      }
    }
  }
}

// Returns the item with this tag, or null if it has been removed.
Loop::Item* Loop::Find(uint64_t tag) {
  const auto found = items_.find(ItemOf(tag));
  return found != items_.end() && found->second.tag == tag ? &found->second : nullptr;
}

void Loop::HandleOrQueue(Item& item, uint32_t events) {
  const bool in_handshake = item.owned->in_handshake();
  TurnQueue& queue = in_handshake ? handshakes_ : waiting_;
  if (queue.empty() && slice_used_ < kSlice) {
    return Handle(item.tag, events);
  }
  if (item.pending == 0) {
    const int64_t handshake_rank = item.owned->handshake_under_way() ? 0 : 1;
    queue.Push(item.tag, in_handshake ? handshake_rank : item.used.count());
  }
  item.pending |= events;
}

// Passes `events` to an item. Each callback may remove the item.
void Loop::Handle(uint64_t tag, uint32_t events) {
  const MonoTime began = clock_.Now();
  Pollable* const target = ItemOf(tag);
  if ((events & EPOLLOUT) != 0) {
    target->OnWritable();
  }
  if ((events & (EPOLLIN | EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0 && Find(tag) != nullptr) {
    if ((events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0) {
      target->OnHangup();
    }
    target->OnReadable();
  }
  if ((events & kFlushEvent) != 0 && Find(tag) != nullptr) {
    target->OnFlush();
  }
  slice_used_ += clock_.Now() - began;
}

// Serves waiting items in `order` for one slice. They are charged CPU time, because elapsed time
// would make a light user look heavy whenever this thread is preempted.
void Loop::HandleWaiting(TurnQueue& queue, TurnQueue::Order order) {
  if (queue.empty()) {
    return;
  }
  slice_used_ = {};
  std::chrono::nanoseconds charged = ProcessorTime();
  while (!queue.empty() && slice_used_ < kSlice) {
    const uint64_t tag = queue.Pop(order);
    if (Item* const item = Find(tag)) {
      Handle(tag, std::exchange(item->pending, 0));
    }
    const std::chrono::nanoseconds before = std::exchange(charged, ProcessorTime());
    if (Item* const item = Find(tag)) {
      item->used += charged - before;
    }
  }
}

void Loop::FlushDirty() {
  for (Pollable* item : std::exchange(dirty_, {})) {
    if (const auto found = items_.find(item); found != items_.end()) {
      HandleOrQueue(found->second, kFlushEvent);
    }
  }
}

void Loop::EndBatch() {
  if (batch_end_) {
    batch_end_();
  }
}

// Finishes a loop iteration: runs the hook from set_batch_end(), flushes output, serves waiting
// items, and destroys the Pollables that were removed.
void Loop::FinishTurn() {
  EndBatch();
  // Flush in two passes, because OnFlush() can produce new output and call MarkDirty() again, for
  // example when it resumes a paused stream. Output that remains after the second pass waits for
  // the next iteration.
  FlushDirty();
  FlushDirty();
  HandleWaiting(waiting_, TurnQueue::Order::kLowestRank);
  HandleWaiting(waiting_, TurnQueue::Order::kOldest);
  HandleWaiting(handshakes_, TurnQueue::Order::kLowestRank);
  slice_used_ = {};
  removed_.clear();
  // Submit the requests that have been read since, which would otherwise wait for the next
  // iteration.
  EndBatch();
}

// Runs one iteration, which handles `events`. Returns how many milliseconds the loop may sleep.
int Loop::RunTurn(std::span<const epoll_event> events) {
  const std::unique_lock running = LockLoop();
  now_ = clock_.Now();
  for (const epoll_event& event : events) {
    if (Item* const item = Find(event.data.u64)) {
      HandleOrQueue(*item, event.events);
    }
  }
  TakePosted(/*only_short=*/false);
  RunTaken();
  RunTimers();
  FinishTurn();
  return PlanSleep();
}

std::unique_lock<std::mutex> Loop::LockLoop() {
  std::unique_lock running(turn_->running, std::try_to_lock);
  if (!running.owns_lock()) {
    const MonoTime spin_until = clock_.Now() + kTurnSpin;
    while (!running.try_lock() && clock_.Now() < spin_until) {
    }
  }
  if (!running.owns_lock()) {
    running.lock();
  }
  return running;
}

// Destroys all Pollables, timers and posted work when the loop stops. Runs on the loop's dedicated
// thread, because a Pollable's destructor may call methods that are not thread-safe.
void Loop::Finish() {
  std::lock_guard running(turn_->running);
  turn_->loop = nullptr;
  batch_end_ = nullptr;
  items_.clear();
  removed_.clear();
  timers_.clear();
  Work dropped;
  MutexLock lock(mu_);
  dropped.swap(posted_);
}

}  // namespace mainstay::net
