#include "net/server/stream_permits.h"

#include <utility>

#include "net/io/loop.h"

namespace mainstay::net {
namespace {

// The assumed size of a part of a response, which holds at least one value.
constexpr size_t kResponsePartBytes = 1 << 20;
// A client keeps its permit while it sends at least this much in each second.
constexpr size_t kPermittedInputBytesMin = 8 << 10;
constexpr int kSlowTicksMax = 10;
// This exceeds the default timeout of a write. A request for a lock may wait forever.
constexpr int kRequestPermitTicksMax = 10;

}  // namespace

std::shared_ptr<StreamPermits::Claim> StreamPermits::NewClaim(PermitPool& pool, size_t bytes) {
  auto claim = std::make_shared<Claim>();
  const auto resume = [weak = std::weak_ptr(claim)] {
    if (const std::shared_ptr<Claim> alive = weak.lock()) {
      std::exchange(alive->resume, nullptr)();
    }
  };
  claim->permit = std::make_unique<Permit>(pool, bytes, host_.memory().permit_count(),
                                           [resume, &loop = host_.loop()] { loop.Post(resume); });
  return claim;
}

bool StreamPermits::MayReceive(size_t bytes, absl::AnyInvocable<void()> resume) {
  MemoryBudget& budget = host_.memory().budget();
  if (!receiving_ && bytes > kUnpermittedBytesMax && budget.paces()) {
    receiving_ = true;
    request_.reset();
    request_ = NewClaim(budget.request_permits(), bytes);
    if (!request_->permit->immediate()) {
      request_->resume = std::move(resume);
    }
  }
  return !input_blocked();
}

void StreamPermits::OnReceived() {
  receiving_ = false;
  if (input_waits()) {
    request_.reset();  // The message has fit into the stream's initial window.
  }
}

void StreamPermits::WhenPermitted(absl::AnyInvocable<void()> produce) {
  if (MemoryBudget& budget = host_.memory().budget(); budget.paces()) {
    response_.reset();
    response_ = NewClaim(budget.response_permits(), kResponsePartBytes);
    if (!response_->permit->immediate()) {
      response_->resume = std::move(produce);
      return;
    }
  }
  produce();
}

bool StreamPermits::input_abandoned() const {
  return slow_ticks_ > kSlowTicksMax && !host_.memory().budget().roomy();
}

void StreamPermits::OnTick(MonoTime now, bool paused) {
  const bool slow = std::exchange(input_bytes_, 0) < kPermittedInputBytesMin && receiving_ &&
                    !paused && !input_waits();
  slow_ticks_ = slow ? slow_ticks_ + 1 : 0;
  if (request_ != nullptr && !request_->resume &&
      ++request_->ticks > (slow_ticks_ > 1 ? 1 : kRequestPermitTicksMax)) {
    request_.reset();
  }
  if (output_waits()) {
    host_.memory().budget().response_permits().Tick(now);
  } else if (response_ != nullptr && ++response_->ticks > 1) {
    response_.reset();
  }
}

}  // namespace mainstay::net
