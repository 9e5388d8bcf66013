#include "api/http/profiles.h"

#include <atomic>
#include <chrono>
#include <string>
#include <utility>

#include "api/http/query.h"
#include "api/rpc/services.h"
#include "base/common/go_text.h"
#include "base/profile/cpu.h"
#include "base/profile/heap.h"
#include "net/http/http_text.h"

namespace mainstay::http {
namespace {

constexpr std::chrono::seconds kProfileTimeDefault(30);
constexpr std::chrono::seconds kProfileTimeMax(3600);
constexpr std::string_view kProfileIndex =
    "Profiles for `go tool pprof URL`:\n"
    "  /debug/pprof/profile?seconds=30   processor time\n"
    "  /debug/pprof/heap                 memory in use";

// True while a heap profile is in progress. The flag is global because all event loops share one
// heap.
std::atomic<bool> g_dumping_heap{false};

// Serves one request for a pprof profile. Destroying this object stops CPU sampling, so a client
// that disconnects does not block the next profile.
class ProfileSink : public net::StreamSink {
 public:
  ProfileSink(api::Loop& loop, ExchangePtr exchange)
      : loop_(loop), exchange_(std::move(exchange)) {}

  void OnBody(Buffer) override {}
  void OnEnd() override {
    const std::string name = exchange_->head().path.substr(kProfilesPath.size());
    if (name == "/profile") {
      ServeCpu();
    } else if (name == "/heap") {
      ServeHeap();
    } else if (name.empty() || name == "/") {
      exchange_->Text(200, kProfileIndex);
    } else {
      Refuse(*exchange_, 404, "Unknown profile");
    }
  }
  void OnClosed() override {
    exchange_->Detach();
    loop_.host().Cancel(timer_);
  }

 private:
  // Responds with an error. The x-go-pprof header makes pprof print the error text.
  static void Refuse(Exchange& exchange, int status, std::string_view text) {
    exchange.AddField("x-go-pprof", "1");
    exchange.Text(status, text);
  }

  void ServeCpu() {
    const Parsed<int64_t> requested =
        GoParseInt(Query(exchange_->head().query).First("seconds"), 10);
    const auto duration = requested.ok() && requested.value > 0
                              ? std::chrono::seconds(requested.value)
                              : kProfileTimeDefault;
    if (duration > kProfileTimeMax) {
      return Refuse(*exchange_, 400, "profile duration exceeds one hour");
    }
    StatusOr<std::unique_ptr<profile::CpuSampler>> started = profile::CpuSampler::Start();
    if (!started.ok()) {
      return Refuse(*exchange_, 500,
                    "Could not enable CPU profiling: " + std::string(Message(started.status())));
    }
    sampler_ = *std::move(started);
    timer_ = loop_.host().After(duration, [this, duration] {
      RespondFromPool([sampler = std::move(sampler_), duration]() mutable {
        return std::exchange(sampler, nullptr)->Finish(duration);
      });
    });
  }

  void ServeHeap() {
    if (g_dumping_heap.exchange(true)) {
      return Refuse(*exchange_, 503, "another heap profile is being made");
    }
    const bool taken = RespondFromPool([] {
      StatusOr<std::string> made = profile::HeapProfile();
      g_dumping_heap.store(false);
      return made;
    });
    if (!taken) {
      g_dumping_heap.store(false);
    }
  }

  // Runs `make` on the maintenance pool and responds with the gzipped result. If the pool is full,
  // responds with 503 and returns false.
  bool RespondFromPool(absl::AnyInvocable<StatusOr<std::string>()> make) {
    const auto body = std::make_shared<StatusOr<std::string>>();
    const bool taken = loop_.RunInPool(
        loop_.services().maintenance_pool(),
        [body, make = std::move(make)]() mutable {
          *body = make();
          if (body->ok()) {
            *body = net::GzipCompress(**body);
          }
        },
        [body, exchange = exchange_] {
          if (!body->ok()) {
            return Refuse(*exchange, 500, Message(body->status()));
          }
          exchange->Respond(200, {{"content-type", "application/octet-stream"}}, **body);
        });
    if (!taken) {
      Refuse(*exchange_, 503, "overloaded");
    }
    return taken;
  }

  api::Loop& loop_;
  const ExchangePtr exchange_;
  std::unique_ptr<profile::CpuSampler> sampler_;
  uint64_t timer_ = 0;
};

}  // namespace

std::unique_ptr<net::StreamSink> ServeProfile(api::Loop& loop, ExchangePtr exchange) {
  return std::make_unique<ProfileSink>(loop, std::move(exchange));
}

}  // namespace mainstay::http
