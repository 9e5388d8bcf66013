// The `load` command is a load generator for any server that implements the etcd v3 API.
//
//   load --port=2379 --work=put --connections=10 --streams=100 --seconds=5 --pid=SERVER
//
// By default it runs a closed loop, in which each of the connections * streams workers keeps one
// request in flight. With --rate it runs an open loop: requests start on a fixed schedule, and
// latency is measured from the scheduled time. It prints the results as one JSON object.
#include <sys/resource.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <set>

#include "base/env/this_thread.h"
#include "tests/bench/load/caller.h"
#include "tests/bench/load/options.h"
#include "tests/bench/load/report.h"
#include "tests/bench/load/requests.h"
#include "tests/bench/load/server_use.h"
#include "tests/bench/load/watchers.h"

namespace mainstay::bench {
namespace {

// The exit status of a run that printed its report but had failed requests or missing events.
constexpr int kSomeFailed = 3;

volatile std::sig_atomic_t stop_requested = 0;

double OwnCpu() {
  rusage own{};
  getrusage(RUSAGE_SELF, &own);
  const auto micros = [](const timeval& t) {
    return static_cast<double>(t.tv_sec) * 1e6 + static_cast<double>(t.tv_usec);
  };
  return micros(own.ru_utime) + micros(own.ru_stime);
}

class Load {
 public:
  explicit Load(const Options& options)
      : o_(options),
        client_(
            o_.host, o_.port, o_.tls, o_.connections + (o_.work == "watch" ? o_.watch_streams : 0)),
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
    static const std::set<std::string> kNeedKeys = {"txn",        "get",        "get-serializable",
                                                    "list",       "paged-list", "count",
                                                    "get-listed", "watch",      "watch-catch-up"};
    if (o_.fill && kNeedKeys.contains(o_.work)) {
      Fill();
      if (tally_.failed != 0) {
        return 1;
      }
      tally_ = {};
    }
    caller_->Prepare();
    if (o_.work == "watch") {
      watchers_.Open();
    }
    Measure();
    return tally_.failed == 0 && tally_.missing_events == 0 ? 0 : kSomeFailed;
  }

 private:
  void Measure() {
    ServerProbe probe(o_.pids, o_.count);
    const double own_before = OwnCpu();
    begin_ = Clock::now();
    last_success_ = begin_;
    end_ = begin_ +
           std::chrono::duration_cast<Clock::duration>(std::chrono::duration<double>(o_.seconds));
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
      tally_.of_events = watchers_.event_latency();
    }
    tally_.seconds = std::chrono::duration<double>(Clock::now() - begin_).count();
    tally_.own_cpu_us = OwnCpu() - own_before;
    PrintReport(o_, tally_, probe.Stop());
  }

  // Writes all keys in order. At most 1,000 puts or about 100 transactions are in flight, because
  // servers reject requests beyond their limits.
  void Fill() {
    Requests puts(o_);
    int64_t next = 0;
    const std::function<void(int)> start = [&](int connection) {
      if (next >= o_.keys) {
        return;
      }
      ++in_flight_;
      const Request put = puts.PutBatch(&next);
      client_.Start(connection, put.path, put.message).on_done =
          [&, connection, intended = Clock::now()](Call& c) {
            Record({c.grpc_status, c.grpc_message, c.response_bytes, 0}, intended);
            start(connection);
          };
    };
    for (int i = 0; i < std::max(1000 / o_.batch, 100); ++i) {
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
      client_.RunOnce(10);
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
      client_.RunOnce(1000);
    }
  }

  const Options o_;
  Client client_;
  Watchers watchers_;
  std::unique_ptr<Caller> caller_;
  Clock::time_point begin_;
  Clock::time_point end_;
  Clock::time_point last_success_ = Clock::now();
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
