// Caller: one way to make requests. The run decides when a request starts and takes the time; a
// caller knows what is sent and when it is answered.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "tests/bench/load/options.h"

namespace mainstay::bench {

// Mixed work is reported kind by kind.
enum class Kind : uint8_t { kWrite, kRead, kList };
inline constexpr size_t kKinds = 3;

struct Response {
  Kind kind = Kind::kRead;
  int status = 0;  // of gRPC
  std::string error;
  uint64_t bytes = 0;
  uint64_t events = 0;
};
using Done = std::function<void(const Response&)>;

class Caller {
 public:
  virtual ~Caller() = default;
  // What must be known or open before the clock starts. The keys are there.
  virtual void Prepare() = 0;
  // Starts a request of `worker`, in [0, connections x streams). `done` may start the next one.
  virtual void Start(int worker, Done done) = 0;
};

// Single requests; null if `options.work` is none of those.
std::unique_ptr<Caller> MakeUnaryCaller(const Options& options, Client& client);
// Requests on streams that stay open: lease-keepalive, watch-catch-up; null if it is none of those.
std::unique_ptr<Caller> MakeStreamCaller(const Options& options, Client& client);

}  // namespace mainstay::bench
