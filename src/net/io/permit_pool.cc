#include "net/io/permit_pool.h"

#include <chrono>

namespace mainstay::net {

bool PermitPool::MayLend() {
  for (int seconds = 0; seconds <= futile_seconds_; ++seconds) {
    if (!full_ || !full_(seconds)) {
      futile_seconds_ = seconds;  // Return to the strictest step that allows lending.
      return true;
    }
  }
  return false;
}

void PermitPool::GrantWaiting() {
  // Publish the count before asking `full_`, so that whoever frees memory next calls Poll() in earnest.
  waiting_count_ = waiting_.size();
  while (!waiting_.empty() && MayLend()) {
    const auto [round, permit] = *waiting_.begin();
    if (lent_ > 0 && lent_ + permit->bytes_ > bytes_max_ / 4 * 3) {
      break;
    }
    waiting_.erase(waiting_.begin());
    --waiting_count_;
    round_ = round;
    lent_ += permit->bytes_;
    ++grants_counted_;
    permit->state_ = Permit::State::kLent;
    if (permit->on_grant_) {
      permit->on_grant_();
    }
  }
  if (waiting_.empty()) {
    counting_since_ = kNever;
  }
}

void PermitPool::Poll() {
  if (waiting() > 0) {
    MutexLock lock(mu_);
    GrantWaiting();
  }
}

void PermitPool::Tick(MonoTime now) {
  constexpr size_t kGrantsPerSecondMin = 16;
  MutexLock lock(mu_);
  if (counting_since_ != kNever) {
    if (now - counting_since_ < std::chrono::seconds(1)) {
      return;
    }
    futile_seconds_ += grants_counted_ < kGrantsPerSecondMin ? 1 : 0;
  }
  counting_since_ = now;
  grants_counted_ = 0;
  GrantWaiting();
}

Permit::Permit(PermitPool& pool, size_t bytes, size_t& count, std::function<void()> on_grant)
    : pool_(pool), bytes_(bytes), count_(count) {
  MutexLock lock(pool_.mu_);
  if (++count_ == 1 && pool_.lent_from_reserve_ + bytes_ <= pool_.bytes_max_ / 4 &&
      pool_.MayLend()) {
    pool_.lent_from_reserve_ += bytes_;
    state_ = State::kLentFromReserve;
  } else {
    place_ = pool_.waiting_.emplace(pool_.round_ + count_, this);
    pool_.GrantWaiting();
  }
  immediate_ = state_ != State::kWaiting;
  on_grant_ = std::move(on_grant);
}

Permit::~Permit() {
  --count_;
  MutexLock lock(pool_.mu_);
  if (state_ == State::kWaiting) {
    pool_.waiting_.erase(place_);
  } else if (state_ == State::kLent) {
    pool_.lent_ -= bytes_;
  } else {
    pool_.lent_from_reserve_ -= bytes_;
  }
  pool_.GrantWaiting();
}

}  // namespace mainstay::net
