#include "rpc/response_streamer.h"

#include <algorithm>
#include <utility>

#include "common/log.h"
#include "rpc/handler_util.h"

namespace mainstay::rpc {

ResponseStreamer::ResponseStreamer(Call& call, Mode mode, Produce produce)
    : ResponseStreamer(call, mode, call.loop().services().long_answer_pool(), std::move(produce)) {}

ResponseStreamer::ResponseStreamer(Call& call, Mode mode, WorkPool& pool, Produce produce)
    : call_(call),
      mode_(mode),
      pool_(pool),
      shared_(std::make_shared<Shared>(Shared{this, std::move(produce), {}})) {}

ResponseStreamer::~ResponseStreamer() {
  shared_->owner = nullptr;
}

void ResponseStreamer::EndIfSlow(std::chrono::nanoseconds period, Pressing pressing, Error error) {
  limit_ = {period, std::move(pressing), error};
  LookAgain();
}

void ResponseStreamer::EndIfSlowWithView(int64_t compact_revision, Error error) {
  Services& services = call_.loop().services();
  const auto missed = [&server = services.server(), compact_revision,
                       stores = services.server().stores_installed()] {
    return server.View().compact_revision() > compact_revision ||
           server.stores_installed() != stores;
  };
  EndIfSlow(services.options().slow_range_period, missed, error);
}

void ResponseStreamer::LookAgain() {
  call_.After(limit_.period, [weak = std::weak_ptr<Shared>(shared_)] {
    const std::shared_ptr<Shared> shared = weak.lock();
    if (shared != nullptr && shared->owner != nullptr) {
      shared->owner->Look();
    }
  });
}

void ResponseStreamer::Look() {
  if (done_ || call_.ended()) {
    return;
  }
  const size_t enough = call_.loop().services().options().slow_progress_bytes_min;
  // With nothing unwritten it is `produce` that is slow, not the client.
  if (std::exchange(written_, 0) < enough && (unwritten_ > 0 || awaits_room_) &&
      limit_.pressing()) {
    MS_LOG(kWarn, "ended a call whose client hardly reads")
        .Str("service", call_.method().service)
        .Str("method", call_.method().name)
        .Str("remote-addr", call_.client_address());
    done_ = true;
    call_.Finish(ToStatus(limit_.error));  // and with it goes this streamer
    return;
  }
  LookAgain();
}

void ResponseStreamer::OnWritten(size_t bytes) {
  written_ += bytes;
  unwritten_ -= std::min(unwritten_, bytes);
  Kick();
}

void ResponseStreamer::Kick() {
  const size_t ahead_max = call_.loop().services().options().read_ahead_bytes_max;
  if (running_ || awaits_room_ || done_ || call_.ended() || unwritten_ >= ahead_max) {
    return;
  }
  const Call::Work work(call_);
  net::AnswerMemory& memory = call_.memory();
  if (!memory.HasRoom(net::AnswerMemory::Source::kDisk)) {
    awaits_room_ = true;
    call_.trace().waits_for = CallPhase::kSending;
    return memory.WhenRoom([weak = std::weak_ptr<Shared>(shared_)] {
      const std::shared_ptr<Shared> shared = weak.lock();
      if (shared != nullptr && shared->owner != nullptr) {
        shared->owner->awaits_room_ = false;
        shared->owner->Kick();
      }
    });
  }
  memory.Expect(ahead_max / 2);
  running_ = true;
  call_.trace().works_on = CallPhase::kRead;
  const bool taken = call_.loop().RunInPool(
      pool_, [shared = shared_] { shared->step = shared->produce(); },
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
  done_ = step.done;  // before sending: what is written at once must not start another step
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
  Kick();
}

}  // namespace mainstay::rpc
