#include "api/etcd/response_streamer.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "api/rpc/handler_util.h"
#include "api/rpc/services.h"
#include "member/context/context.h"

namespace mainstay::api {
namespace {

bool StoreIsAlmostFull(const member::Server& server) {
  const member::Fill fill = server.space().fill_within_quota();
  return server.options().manages_space() && fill.almost_full() &&
         server.View().UsageOfPrefix("").history_bytes >= fill.free();
}

}  // namespace

ResponseStreamer::ResponseStreamer(Call& call, Mode mode, Produce produce)
    : ResponseStreamer(
          call, mode, call.loop().services().long_response_pool(), std::move(produce)) {}

ResponseStreamer::ResponseStreamer(Call& call, Mode mode, WorkPool& pool, Produce produce)
    : call_(call),
      mode_(mode),
      pool_(pool),
      shared_(std::make_shared<Shared>(Shared{this, std::move(produce), {}})) {}

ResponseStreamer::~ResponseStreamer() {
  shared_->owner = nullptr;
}

void ResponseStreamer::EndIfSlow(std::chrono::nanoseconds period,
                                 UnderPressure under_pressure,
                                 Error error) {
  limit_ = {period, std::move(under_pressure), error};
  ScheduleProgressCheck();
}

void ResponseStreamer::EndIfSlowWithCursors(int64_t read_revision,
                                            bool uses_sort_budget,
                                            Error error) {
  Services& services = call_.loop().services();
  const auto under_pressure = [&server = services.server(), read_revision, uses_sort_budget,
                               stores = services.server().stores_installed()] {
    const mvcc::ReadView view = server.View();
    return view.compact_revision() > read_revision || server.stores_installed() != stores ||
           (uses_sort_budget && view.sort_budget_half_used());
  };
  EndIfSlow(services.options().slow_range_period, under_pressure, error);
  limit_.pressure_periods_max = services.options().slow_range_periods_max;
}

void ResponseStreamer::Start(size_t held_bytes) {
  if (CountHeld(held_bytes)) {
    Kick();
  }
}

bool ResponseStreamer::CountHeld(size_t bytes) {
  if (bytes == 0 || call_.ended() || call_.memory().Reserve(bytes)) {
    return true;
  }
  done_ = true;
  call_.FinishUnread(ToStatus(Error::kOverloaded));
  return false;
}

void ResponseStreamer::ScheduleProgressCheck() {
  call_.After(limit_.period, [weak = std::weak_ptr<Shared>(shared_)] {
    const std::shared_ptr<Shared> shared = weak.lock();
    if (shared != nullptr && shared->owner != nullptr) {
      shared->owner->CheckProgress();
    }
  });
}

void ResponseStreamer::CheckProgress() {
  if (done_ || call_.ended()) {
    return;
  }
  const size_t enough = call_.loop().services().options().slow_progress_bytes_min;
  // The client is slow if it has read less than `enough` bytes and more output is waiting for it.
  // If no output is waiting, the server is causing the delay.
  const bool slow = std::exchange(written_, 0) < enough && (unwritten_ > 0 || awaits_capacity_);
  pressure_periods_ = limit_.under_pressure() ? pressure_periods_ + 1 : 0;
  // An almost full store cannot wait for several periods, because it needs the compaction now.
  const auto too_long = [&] {
    return pressure_periods_ == limit_.pressure_periods_max ||
           (limit_.pressure_periods_max > 0 && StoreIsAlmostFull(ServerOf(call_)));
  };
  if (pressure_periods_ > 0 && (slow || too_long())) {
    done_ = true;
    // End the call, which destroys this streamer and releases the revision that the response was
    // reading. The store can then reclaim memory and disk space, for example by compacting.
    return FinishSlowReader(
        call_, limit_.error,
        slow ? "the client read too little of a response that keeps old data alive"
             : "the response has kept old data alive for too long");
  }
  ScheduleProgressCheck();
}

void ResponseStreamer::OnWritten(size_t bytes) {
  written_ += bytes;
  unwritten_ -= std::min(unwritten_, bytes);
  Kick();
}

void ResponseStreamer::Kick() {
  const size_t ahead_max = call_.loop().services().options().read_ahead_bytes_max;
  if (running_ || awaits_capacity_ || done_ || call_.ended() || unwritten_ >= ahead_max) {
    return;
  }
  const Call::Work work(call_);
  net::ResponseMemory& memory = call_.memory();
  if (!memory.HasCapacity(net::ResponseMemory::Source::kDisk)) {
    awaits_capacity_ = true;
    call_.trace().waits_for = CallPhase::kSending;
    return memory.WhenCapacityAvailable([weak = std::weak_ptr<Shared>(shared_)] {
      const std::shared_ptr<Shared> shared = weak.lock();
      if (shared != nullptr && shared->owner != nullptr) {
        shared->owner->awaits_capacity_ = false;
        shared->owner->Kick();
      }
    });
  }
  memory.Expect(ahead_max / 2);
  running_ = true;
  memory.WhenPermitted([weak = std::weak_ptr<Shared>(shared_)] {
    const std::shared_ptr<Shared> shared = weak.lock();
    if (shared != nullptr && shared->owner != nullptr && !shared->owner->call_.ended()) {
      shared->owner->StartStep();
    }
  });
}

void ResponseStreamer::StartStep() {
  call_.trace().works_on = CallPhase::kRead;
  Services& services = call_.loop().services();
  const bool observed = &pool_ != &services.maintenance_pool();  // Maintenance may wait for long.
  const bool taken = call_.loop().RunInPool(
      pool_,
      [shared = shared_, observed, &reads = services.server().context().shared.health.reads] {
        std::optional<Activity::Scope> working;
        if (observed) {
          working.emplace(reads);
        }
        shared->step = shared->produce();
      },
      [shared = shared_] {
        if (shared->owner != nullptr) {
          shared->owner->OnStep();
        }
      },
      call_.shared_from_this());
  if (!taken) {
    done_ = true;
    call_.Finish(ToStatus(Error::kTooManyRequests));
  }
}

void ResponseStreamer::OnStep() {
  running_ = false;
  call_.trace().waits_for = CallPhase::kSending;
  Step step = std::exchange(shared_->step, {});
  if (!step.read_error.ok() && !call_.ended()) {
    done_ = true;
    return FinishFailedRead(call_.shared_from_this(), step.read_error, limit_.error);
  }
  // Set `done_` before sending. Send() can call OnWritten(), which would otherwise start another
  // step after the last one.
  done_ = step.done;
  for (BufferChain& part : step.parts) {
    unwritten_ += part.size();
    if (mode_ == Mode::kMessages) {
      call_.Send(std::move(part));
    } else {
      call_.SendPart(std::move(part));
    }
  }
  if (step.done) {
    call_.Finish(std::move(step.status));
    return;
  }
  Start(step.held_bytes);
}

}  // namespace mainstay::api
