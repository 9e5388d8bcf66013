#include "tests/fuzz/member/api_client.h"

#include <algorithm>

#include "tests/fuzz/member/requests.h"

namespace mainstay::fuzzing {
namespace {

using namespace std::string_literals;

// This is far beyond all timeouts of the member.
constexpr std::chrono::seconds kUnaryCallMax{90};
// A client that discards its responses stops reading after this much, because they can have gigabytes.
constexpr size_t kDiscardedBytesMax = 2 << 20;

}  // namespace

void ClientCall::Write(std::optional<std::string> message) {
  if (!closed_) {
    closed_ = !message;
    input_.push_back(std::move(message));
    DeliverInput();
  }
}

void ClientCall::SetInputPaused(bool paused) {
  paused_ = paused;
  DeliverInput();
}

void ClientCall::DeliverInput() {
  while (!paused_ && !input_.empty()) {
    const std::optional<std::string> message = std::move(input_.front());
    input_.pop_front();
    message ? Incoming(Buffer::Copy(*message)) : HalfClosed();
  }
}

bool ClientCall::Read() {
  if (stalled || (discards && received_bytes > kDiscardedBytesMax) || unread_bytes_ == 0) {
    return false;
  }
  Written(std::exchange(unread_bytes_, 0));
  return true;
}

std::optional<std::string_view> ClientCall::Metadata(std::string_view key) const {
  if (key == "token" && !token_.empty()) {
    return token_;
  }
  return key == "hasleader" ? std::optional<std::string_view>("true") : std::nullopt;
}

void ClientCall::DoSend(BufferChain message) {
  DoSendBegin(message.size());
  DoSendPart(std::move(message));
}

void ClientCall::DoSendBegin(uint64_t length) {
  MS_CHECK_EQ(missing_bytes_, size_t{0});
  missing_bytes_ = length;
}

void ClientCall::DoSendPart(BufferChain part) {
  MS_CHECK_LE(part.size(), missing_bytes_);
  missing_bytes_ -= part.size();
  unread_bytes_ += part.size();
  received_bytes += part.size();
  if (discards) {
    return;
  }
  partial_ += part.ToString();
  if (missing_bytes_ == 0) {
    MS_CHECK_MSG(NewMessage(method().response_type)->ParseFromString(partial_), method().path);
    responses.push_back(std::exchange(partial_, {}));
  }
}

void ClientCall::DoFinish(const api::GrpcStatus& with) {
  status = with;
  if (status.ok()) {
    MS_CHECK_EQ(missing_bytes_, size_t{0});
    MS_CHECK_MSG(method().type != api::MethodType::kUnary || discards || responses.size() == 1,
                 method().path);
  }
}

ApiClient::ApiClient(MemberRig& rig) : rig_(rig), services_(rig.services()) {}

ApiClient::~ApiClient() {
  for (const std::shared_ptr<ClientCall>& call : calls_) {
    call->Gone(api::Code::kCancelled);
  }
  RunLoop();
  rig_.Stop();
  while (RunLoop() || rig_.pool().Run()) {
  }
}

const api::Method& ApiClient::PickMethod(Input& in) const {
  if (in.OneIn(2)) {
    return services_.methods().all()[in.Byte() % services_.methods().all().size()];
  }
  return *services_.methods().Find(
      "/etcdserverpb."s +
      in.Pick({"KV/Put", "KV/Put", "KV/Put", "KV/Txn", "KV/Txn", "KV/Range", "KV/DeleteRange",
               "KV/Compact", "Watch/Watch", "Lease/LeaseGrant"}));
}

std::shared_ptr<ClientCall> ApiClient::Begin(const api::Method& method,
                                             std::string request,
                                             std::string token) {
  const auto call = std::make_shared<ClientCall>(loop_, method, peer_, std::move(token));
  call->discards = discards;
  call->account.on_payment = on_payment;
  calls_.push_back(call);
  services_.Begin(call);
  call->Write(std::move(request));
  if (method.type != api::MethodType::kBidiStream) {
    call->Write(std::nullopt);
  }
  return call;
}

uint64_t ApiClient::After(std::chrono::nanoseconds delay, Work work) {
  const MonoTime now = rig_.clock.Now();
  timers_.try_emplace(++last_timer_, now + std::min(delay, kNever - now), std::move(work));
  return last_timer_;
}

bool ApiClient::RunLoop() {
  bool any = !posted_.empty();
  for (Work& work : std::exchange(posted_, {})) {
    work();
  }
  const auto due = std::ranges::find_if(
      timers_, [this](const auto& timer) { return timer.second.first <= rig_.clock.Now(); });
  if (due != timers_.end()) {
    timers_.extract(due).mapped().second();
    any = true;
  }
  for (const std::shared_ptr<ClientCall>& call : calls_) {
    any = call->Read() || any;
  }
  loop_.OnBatchEnd();
  return any || !posted_.empty();
}

void ApiClient::Settle() {
  int rounds = 0;
  for (bool busy = true; busy;) {
    MS_CHECK_MSG(++rounds < 10'000, "the member does not become idle");
    rig_.admin().samples().RunOnce();
    rig_.after_step(MemberRig::Thread::kOther);
    busy = RunLoop();
    rig_.after_step(MemberRig::Thread::kEventLoop);
    busy = rig_.Step() || busy || !posted_.empty();
  }
  std::erase_if(calls_, [](const auto& call) { return call->ended(); });
  for (const std::shared_ptr<ClientCall>& call : calls_) {
    const api::Method& method = call->method();
    if (method.type == api::MethodType::kUnary && !method.waits_for_others && !call->stalled) {
      MS_CHECK_MSG(rig_.clock.Now() - call->started() < kUnaryCallMax || !rig_.fatal().ok(),
                   method.path + " gets no response");
    }
  }
}

void ApiClient::Pass(std::chrono::nanoseconds span) {
  Settle();
  for (const MonoTime end = rig_.clock.Now() + span; rig_.clock.Now() < end; Settle()) {
    rig_.clock.Advance(rig_.server().options().heartbeat);
  }
}

}  // namespace mainstay::fuzzing
