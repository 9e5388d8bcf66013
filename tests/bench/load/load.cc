// The `load` command is a load generator for any server that implements the etcd v3 API.
//
//   load --port=2379 --work=put --connections=10 --streams=100 --seconds=5 --pid=SERVER
//
// By default it runs a closed loop, in which each of the connections * streams workers keeps one
// request in flight. With --rate it runs an open loop: requests start on a fixed schedule, and
// latency is measured from the scheduled time. It prints the results as one JSON object.
#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <ctime>
#include <span>

#include "fmt/format.h"

#include "base/env/this_thread.h"
#include "tests/bench/flags.h"
#include "tests/bench/latency.h"
#include "tests/bench/load/caller.h"
#include "tests/bench/load/watchers.h"

namespace mainstay::bench {
namespace {

constexpr char kUsage[] = R"(usage: load [--NAME=VALUE]...
  port ca cert key          the server on 127.0.0.1; setting ca enables TLS
  work                      the workload: put txn get list paged-list watch lease-keepalive
                            snapshot, or fill, which writes each key once, or
                            get-listed, which reads whatever keys the prefix has, or
                            watch-catch-up, which replays the last `keys` revisions
  connections streams       connections * streams requests are in flight
  seconds                   the duration; SIGUSR1 ends the run early and prints the report
  drain                     0 does not wait for the requests that are in flight at the end
  rate                      requests per second; 0 runs a closed loop
  keys value-bytes prefix   the number of keys, the value size and the key prefix
  order                     the key order of put and get: random (default) or sequential
  limit                     the most keys that a page returns
  noise                     1 writes incompressible values
  seed                      the seed for the key order and the values
  watchers watch-streams    the number of watchers and streams of the watch workload;
                            each stream has its own connection
  pid                       the server process to measure; PID,PID,... for a cluster
)";

volatile std::sig_atomic_t stop_requested = 0;

// Returns false if an option is unknown or has an invalid value.
bool Parse(int argc, char** argv, Options* o) {
  const FlagTable flags = {
      {"port", &o->port},       {"ca", &o->tls.ca},         {"cert", &o->tls.cert},
      {"key", &o->tls.key},     {"work", &o->work},         {"connections", &o->connections},
      {"streams", &o->streams}, {"seconds", &o->seconds},   {"drain", &o->drain},
      {"rate", &o->rate},       {"keys", &o->keys},         {"value-bytes", &o->value_bytes},
      {"prefix", &o->prefix},   {"order", &o->order},       {"limit", &o->limit},
      {"noise", &o->noise},     {"watchers", &o->watchers}, {"watch-streams", &o->watch_streams},
      {"seed", &o->seed},       {"pid", &o->pids}};
  return ParseFlags(argc, argv, flags) && (o->order == "random" || o->order == "sequential") &&
         o->workers() > 0 && o->keys > 0 && !o->prefix.empty() && o->watch_streams > 0 &&
         o->watchers > 0;
}

// Returns the user plus system CPU time of the processes, in microseconds.
double CpuOf(std::span<const int> pids) {
  double total = 0;
  for (const int pid : pids) {
    clockid_t cpu_clock{};
    timespec used{};
    if (clock_getcpuclockid(pid, &cpu_clock) != 0 || clock_gettime(cpu_clock, &used) != 0) {
      Die(fmt::format("there is no process {}", pid));
    }
    total += static_cast<double>(used.tv_sec) * 1e6 + static_cast<double>(used.tv_nsec) / 1e3;
  }
  return total;
}

// The measurements that the clients collect during a run.
struct Tally {
  LatencyHistogram all;
  LatencyHistogram gaps;  // The times between two successful responses.
  uint64_t bytes = 0;
  uint64_t events = 0;
  uint64_t missing_events = 0;
  uint64_t failed = 0;
};

class Load {
 public:
  explicit Load(const Options& options)
      : o_(options),
        client_(o_.port, o_.tls, o_.connections + (o_.work == "watch" ? o_.watch_streams : 0)),
        watchers_(o_, client_),
        caller_(MakeUnaryCaller(o_, client_)) {
    if (caller_ == nullptr) {
      caller_ = MakeStreamCaller(o_, client_);
    }
  }

  int Run() {
    if (caller_ == nullptr) {
      std::fputs(kUsage, stderr);
      return 2;
    }
    if (o_.work == "watch") {
      watchers_.Open();
    }
    Measure();
    return tally_.failed == 0 && tally_.missing_events == 0 ? 0 : kSomeFailed;
  }

 private:
  void Measure() {
    const std::span<const int> server(o_.pids.data(), std::min<size_t>(1, o_.pids.size()));
    const double server_before = CpuOf(server);
    const double cluster_before = CpuOf(o_.pids);
    begin_ = Clock::now();
    last_success_ = begin_;
    end_ = begin_ + Seconds(o_.seconds);
    if (o_.work == "fill") {
      Fill();
    } else if (o_.rate > 0) {
      FixedRate();
    } else {
      ClosedLoop();
    }
    if (o_.drain) {
      Drain();
    }
    if (o_.work == "watch") {
      tally_.missing_events = watchers_.Await(tally_.all.count() - tally_.failed);
      tally_.events = watchers_.events();
    }
    PrintReport(CpuOf(server) - server_before, CpuOf(o_.pids) - cluster_before);
  }

  void PrintReport(double server_cpu_us, double cluster_cpu_us) const {
    const double seconds = std::chrono::duration<double>(Clock::now() - begin_).count();
    const auto requests = static_cast<double>(tally_.all.count());
    const auto events = static_cast<double>(tally_.events);
    // In the watch workloads, CPU time is reported per event instead of per request.
    const double units = events > 0 ? events : std::max(requests, 1.0);
    fmt::print(R"({{"seconds":{:.4f},"requests":{},"per_second":{:.1f},"failed":{},)", seconds,
               tally_.all.count(), requests / seconds, tally_.failed);
    fmt::print(R"("p50_us":{},)", tally_.all.Quantile(0.5));
    fmt::print(R"("p99_us":{},"max_us":{},"longest_gap_us":{},"response_bytes":{},)",
               tally_.all.Quantile(0.99), tally_.all.max(), tally_.gaps.max(), tally_.bytes);
    fmt::print(R"("events":{},"events_per_second":{:.0f},"missing_events":{},)", tally_.events,
               events / seconds, tally_.missing_events);
    fmt::print(R"("server_cpu_us":{:.2f},"cluster_cpu_us":{:.2f})", server_cpu_us / units,
               cluster_cpu_us / units);
    fmt::print("}}\n");
  }

  // Writes all keys in order. At most 1,000 puts are in flight, because servers reject requests
  // beyond their limits.
  void Fill() {
    int64_t started = 0;
    const std::function<void(int)> start = [&](int worker) {
      if (started++ < o_.keys) {
        Start(worker, Clock::now(), [&start, worker] { start(worker); });
      }
    };
    for (int i = 0; i < 1000; ++i) {
      start(i % o_.connections);
    }
    Drain();
  }

  bool IsOver() const { return Clock::now() >= end_ || stop_requested != 0; }

  void ClosedLoop() {
    for (int worker = 0; worker < o_.workers(); ++worker) {
      Again(worker);
    }
    while (!IsOver()) {
      client_.RunOnce(std::chrono::milliseconds(10));
    }
  }
  void Again(int worker) {
    const Clock::time_point now = Clock::now();
    Start(worker, now, [this, worker] {
      if (!IsOver()) {
        Again(worker);
      }
    });
  }

  // Starts requests at the fixed rate that --rate sets, without waiting for responses. All requests
  // that are due in the same millisecond start together. Waking up for each request would use so
  // much CPU time that it would slow down the server on the same machine.
  void FixedRate() {
    const auto due = [this](int64_t i) {
      return begin_ + std::chrono::milliseconds(
                          static_cast<int64_t>(static_cast<double>(i) * 1e3 / o_.rate));
    };
    int64_t next = 0;
    for (Clock::time_point now = begin_; now < end_ && stop_requested == 0; now = Clock::now()) {
      for (; due(next) <= now && due(next) < end_; ++next) {
        Start(static_cast<int>(next % o_.workers()), due(next), nullptr);
      }
      const Clock::duration until = std::min(due(next), end_) - Clock::now();
      client_.RunOnce(std::max(until, Clock::duration::zero()));
    }
  }

  void Start(int worker, Clock::time_point intended, std::function<void()> then) {
    ++in_flight_;
    caller_->Start(worker, [this, intended, then = std::move(then)](const Response& response) {
      Record(response, intended);
      if (then) {
        then();
      }
    });
  }

  void Record(const Response& response, Clock::time_point intended) {
    --in_flight_;
    if (response.status != 0 && tally_.failed++ == 0) {
      std::fprintf(stderr, "load: status %d %s\n", response.status, response.error.c_str());
    }
    const Clock::time_point now = Clock::now();
    tally_.all.Record(Microseconds(now - intended));
    if (response.status == 0) {
      tally_.gaps.Record(Microseconds(now - last_success_));
      last_success_ = now;
    }
    tally_.bytes += response.bytes;
    tally_.events += response.events;
  }

  void Drain() {
    while (in_flight_ > 0) {
      client_.RunOnce(std::chrono::seconds(1));
    }
  }

  const Options o_;
  Client client_;
  Watchers watchers_;
  std::unique_ptr<Caller> caller_;
  Clock::time_point begin_;
  Clock::time_point end_;
  Clock::time_point last_success_;
  int64_t in_flight_ = 0;
  Tally tally_;
};

}  // namespace
}  // namespace mainstay::bench

int main(int argc, char** argv) {
  // Install the handler for SIGUSR1, which ends the run, and only then unblock all signals. The
  // parent process may have blocked SIGUSR1 so that an early signal cannot kill this process.
  std::signal(SIGUSR1, [](int) { mainstay::bench::stop_requested = 1; });
  sigset_t none;
  sigemptyset(&none);
  sigprocmask(SIG_SETMASK, &none, nullptr);
  mainstay::bench::Options options;
  if (!mainstay::bench::Parse(argc, argv, &options)) {
    std::fputs(mainstay::bench::kUsage, stderr);
    return 2;
  }
  // Ask the kernel for a short time slice, so that this process gets a CPU soon after it wakes up.
  // Otherwise its own wait for a CPU would inflate the measured latencies.
  mainstay::UseShortTimeSlice();
  return mainstay::bench::Load(options).Run();
}
