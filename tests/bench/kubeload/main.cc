// The `kubeload` command sends the load of a Kubernetes cluster to a store with the etcd v3 API.
// The scorecard drives it, and docs/dev/tests.md describes the load.
#include <algorithm>
#include <csignal>
#include <cstdio>
#include <fstream>
#include <iostream>

#include "fmt/format.h"
#include "fmt/ranges.h"

#include "base/common/coding.h"
#include "base/env/this_thread.h"
#include "tests/bench/flags.h"
#include "tests/bench/kubeload/store_client.h"

namespace mainstay::bench {
namespace {

using namespace std::chrono_literals;

constexpr char kUsage[] = R"(usage: kubeload [--NAME=VALUE]...
  --nodes=500 --pods=1000  the size of the cluster
  --api-servers=2          the number of API servers
  --kubernetes=34          their minor version, from 34 to 38. From 37, they list with RangeStream.
                           With 38, they watch without prev_kv, and unless --encrypted=1, a read or a
                           conflict learns only the store's revision, and then waits for the watch.
  --churn=0                the pods that are replaced each second; 0 selects one for 500 nodes
  --events=0               the Events that exist at the start
  --event-ttl=3660         the seconds after which an Event expires
  --lasting-events=0       so many of --events expire only after a day
  --events-per-write=1     the Events that one transaction creates
  --rate-scale=1           multiplies the rate of the writes for nodes and pods
  --value-scale=1          cuts values off after this share of their bytes, but keeps 150 bytes
  --list-period=0          if not 0, each API server lists each watched resource at this interval
  --pod-bytes=0            the size of every pod; 0 selects sizes from 4 to 30 KB
  --encrypted=0            1 makes the values incompressible
  --compressed=0           1 makes the values resemble the base64 of compressed data
  --seed=1                 the seed of all objects and times
  --ports=2379             the members' client ports on 127.0.0.1, separated by commas
  --ca= --cert= --key=     the files for mutual TLS
  --preload=1              1 first writes the cluster's objects; the store must be empty
  --in-flight=128          the unfinished writes of the preload, the history and the updates
  --pause=0                1 then prints "preloaded", and waits for a line of its standard input
  --history=0              then writes this many seconds of the load as fast as possible
  --updates=0              or updates random pods this many times; needs --seconds=0
  --seconds=10             then measures the load at its real rate for this long, and compacts
                           the history after a third of that time
  --updaters=0             if not 0, measures this many clients that update pods back to back
  --endure=0               if not 0, prints a JSON object at this interval in seconds, repeats requests
                           that fail because of a fault, and verifies all objects at the end. SIGINT
                           then ends the measurement early.
  --compact-every=6        with --endure, compacts after this many intervals; 0 never compacts
  --dump=                  sends nothing, and writes the preload and the history to this file, as
                           records of key size and value size (32 bits, little-endian), key, value
The command prints "ready" before the measurement and a JSON object after it. Each time, it then
waits for a line or the end of its standard input. It exits with status 3 if anything was lost.
)";

// The longest wait for a response or an event after the last request has been sent.
constexpr auto kPatience = 30s;
constexpr auto kPatiencePerPod = 200us;  // A list of all pods may be running.

volatile std::sig_atomic_t interrupted = 0;

struct Options {
  MixOptions mix;
  std::vector<int> ports = {2379};
  TlsFiles tls;
  bool preload = true;
  int in_flight = 128;
  bool pause = false;
  double history = 0;
  int64_t updates = 0;
  double seconds = 10;
  int64_t updaters = 0;
  double endure = 0;
  int compact_every = 6;
  double list_period = 0;
  std::string dump;
};

std::optional<Options> ParseOptions(int argc, char** argv) {
  Options o;
  const FlagTable flags = {{"nodes", &o.mix.nodes},
                           {"pods", &o.mix.pods},
                           {"api-servers", &o.mix.api_servers},
                           {"kubernetes", &o.mix.kubernetes},
                           {"churn", &o.mix.churn},
                           {"events", &o.mix.events},
                           {"event-ttl", &o.mix.event_ttl},
                           {"lasting-events", &o.mix.lasting_events},
                           {"events-per-write", &o.mix.events_per_write},
                           {"rate-scale", &o.mix.rate_scale},
                           {"value-scale", &o.mix.value_scale},
                           {"list-period", &o.list_period},
                           {"compact-every", &o.compact_every},
                           {"pod-bytes", &o.mix.pod_bytes},
                           {"encrypted", &o.mix.encrypted},
                           {"compressed", &o.mix.compressed},
                           {"seed", &o.mix.seed},
                           {"ports", &o.ports},
                           {"ca", &o.tls.ca},
                           {"cert", &o.tls.cert},
                           {"key", &o.tls.key},
                           {"preload", &o.preload},
                           {"in-flight", &o.in_flight},
                           {"pause", &o.pause},
                           {"history", &o.history},
                           {"updates", &o.updates},
                           {"seconds", &o.seconds},
                           {"updaters", &o.updaters},
                           {"endure", &o.endure},
                           {"dump", &o.dump}};
  const bool valid = ParseFlags(argc, argv, flags) && o.mix.nodes > 0 && o.mix.pods > 0 &&
                     o.mix.api_servers > 0 && o.mix.rate_scale > 0 && o.compact_every >= 0 &&
                     !o.ports.empty() && o.updaters <= o.mix.pods && o.mix.kubernetes >= 34 &&
                     o.mix.kubernetes <= 38 && (o.updates == 0 || o.history + o.seconds == 0);
  return valid ? std::optional(o) : std::nullopt;
}

// Calls `write` for each write of the preload and of the history, and `between` after the preload.
void ForEachEarlierWrite(
    const Options& o,
    Mix& mix,
    const std::function<void(Request)>& write,
    const std::function<void()>& between = [] {}) {
  while (std::optional<Request> request = o.preload ? mix.NextInitial() : std::nullopt) {
    write(std::move(*request));
  }
  between();
  Random random(o.mix.seed);
  for (int64_t i = 0; i < o.updates; ++i) {
    write(mix.FlipReadiness(random.Index(static_cast<size_t>(o.mix.pods))));
  }
  while (o.history > 0 && mix.NextTime() < o.history) {
    if (Request request = mix.Next(); request.type != Request::kGet) {
      write(std::move(request));
    }
  }
}

void Dump(const Options& o) {
  Mix mix(o.mix);
  std::ofstream file(o.dump, std::ios::binary);
  ForEachEarlierWrite(o, mix, [&](const Request& request) {
    if (request.type == Request::kWrite) {
      char sizes[8];
      StoreLE(sizes, static_cast<uint32_t>(request.key.size()));
      StoreLE(sizes + 4, static_cast<uint32_t>(request.value.size()));
      file.write(sizes, sizeof sizes) << request.key << request.value;
    }
  });
  if (!file.flush()) {
    Die("cannot write " + o.dump);
  }
}

// Prints `line`, and waits until the caller has read the members' counters.
void PrintAndPause(const std::string& line) {
  std::cout << line << '\n' << std::flush;
  std::string ignored;
  std::getline(std::cin, ignored);
}

std::string LatencyFields(std::string_view name, const LatencyHistogram& latencies) {
  std::vector<std::string> buckets;
  for (const auto& [edge, count] : latencies.Buckets()) {
    buckets.push_back(fmt::format("[{}, {}]", edge, count));
  }
  return fmt::format(R"("{0}s": {1}, "{0}_p50_us": {2}, "{0}_p99_us": {3}, "{0}_max_us": {4}, )"
                     R"("{0}_buckets": [{5}])",
                     name, latencies.count(), latencies.Quantile(0.5), latencies.Quantile(0.99),
                     latencies.max(), fmt::join(buckets, ", "));
}

class Run {
 public:
  explicit Run(const Options& options)
      : o_(options), mix_(o_.mix), store_(o_.ports, o_.tls, o_.mix, o_.endure > 0) {}

  // Returns the exit status.
  int Execute() {
    Preload();
    next_compaction_ = std::max(next_compaction_, store_.revision());
    if (o_.updaters == 0) {
      store_.Watch();
    }
    PrintAndPause("ready");
    begin_ = Clock::now();
    if (o_.updaters == 0) {
      OpenLoop();
    } else {
      ClosedLoop();
    }
    const Results results = store_.TakeResults();
    const uint64_t lost = results.failed + results.wrong +
                          static_cast<uint64_t>(store_.in_flight()) + store_.undelivered();
    PrintAndPause(Report(results, lost));
    return lost == 0 ? 0 : kSomeFailed;
  }

 private:
  double SecondsAt(Clock::time_point time) const {
    return std::chrono::duration<double>(time - begin_).count();
  }

  std::string Report(const Results& results, uint64_t lost) const {
    std::vector<std::string> lists;
    for (const FinishedList& list : results.lists) {
      lists.push_back(fmt::format(R"({{"prefix": "{}", "began": {}, "ended": {}}})",
                                  Prefix(list.resource), SecondsAt(list.began),
                                  SecondsAt(list.ended)));
    }
    return fmt::format(R"({{"seconds": {}, "lost": {}, "failed": {}, "wrong": {}, {}, {}, {}, {}, )"
                       R"("retries": {}, "error": {:?}, "unfinished": {}, "compactions": {}, )"
                       R"("progress_requests": {}, "listed": {}, "lists": [{}]}})",
                       SecondsAt(Clock::now()), lost, results.failed, results.wrong,
                       LatencyFields("write", results.writes), LatencyFields("read", results.reads),
                       LatencyFields("event", results.events),
                       LatencyFields("delay", results.delays), results.retries, results.error,
                       store_.in_flight(), results.compactions, results.progress_requests,
                       results.listed, fmt::join(lists, ", "));
  }

  // Prints the results since the previous report. Sometimes also compacts to the revision that the
  // store had at the previous compaction.
  void ReportInterval() {
    std::cout << Report(store_.TakeResults(), 0) << '\n' << std::flush;
    ++reports_;
    const bool is_due = o_.compact_every > 0 && reports_ % o_.compact_every == 0;
    if (is_due && store_.revision() > next_compaction_) {
      store_.Compact(std::exchange(next_compaction_, store_.revision()));
    }
  }

  // Polls until at most `in_flight` requests are unfinished. If that is 0, also waits for all
  // events. Returns false if it takes too long or if anything has failed.
  bool Await(int64_t in_flight) {
    const Clock::time_point deadline = Clock::now() + kPatience + kPatiencePerPod * o_.mix.pods;
    while (store_.in_flight() > in_flight || (in_flight == 0 && store_.undelivered() > 0)) {
      if (Clock::now() > deadline || store_.has_failed()) {
        return false;
      }
      store_.Poll(1s);
    }
    return !store_.has_failed();
  }

  void Preload() {
    const auto await = [this](int64_t in_flight) {
      if (!Await(in_flight)) {
        Die("the preload failed or timed out");
      }
    };
    Clock::time_point events_begin = Clock::now();
    int64_t events = 0;
    const auto write = [&](Request request) {
      if (request.companions.empty()) {
        events_begin = Clock::now();
      } else if (events += std::ssize(request.companions) + 1; events < o_.mix.events) {
        // A TTL must count from the end of the preload, or Events would expire faster than they come.
        request.ttl += (Clock::now() - events_begin) / events * (o_.mix.events - events) / 1s;
      }
      // Events that overtake the grant of their lease are attached to the previous lease.
      const int in_flight = request.companions.empty() ? o_.in_flight : o_.mix.api_servers;
      store_.Send(std::move(request), Clock::now());
      await(in_flight);
    };
    const auto between = [&] {
      await(0);  // Connections overtake each other, but the updates must have the last revisions.
      if (o_.pause) {
        PrintAndPause("preloaded");
        store_.ReplaceEventLeases(o_.mix.event_ttl);  // They may have expired meanwhile.
      }
    };
    ForEachEarlierWrite(o_, mix_, write, between);
    await(0);
    if (o_.mix.events > 0) {
      // The last leases of the preload expire within seconds.
      store_.ReplaceEventLeases(o_.mix.event_ttl);
    }
    store_.TakeResults();
  }

  // Sends each request when it is due, whether or not earlier ones have finished. Gives up when the
  // store is several seconds behind, which leaves requests in flight.
  void OpenLoop() {
    const auto backlog_max =
        static_cast<size_t>(5000 + (o_.endure > 0 ? o_.mix.nodes * 5 : o_.mix.nodes / 2));
    const int64_t first_revision = store_.revision();
    bool compacts = first_revision > 0 && o_.endure == 0;
    for (int sent = 1; mix_.NextTime() < o_.history + o_.seconds && interrupted == 0; ++sent) {
      const double at = mix_.NextTime() - o_.history;
      const Clock::time_point due = begin_ + Seconds(at);
      for (Clock::time_point now = Clock::now(); now < due; now = Clock::now()) {
        store_.Poll(due - now);
      }
      store_.Send(mix_.Next(), due);
      ListIfDue(at);
      if (compacts && at >= o_.seconds / 3) {
        store_.Compact(first_revision);
        compacts = false;
      }
      if (o_.endure > 0 && at >= o_.endure * (reports_ + 1)) {
        if (store_.has_failed()) {
          return;
        }
        ReportInterval();
      }
      // When the generator is behind its schedule, it must still send and receive.
      if (sent % 32 == 0) {
        store_.Poll({});
      }
      if (static_cast<size_t>(store_.in_flight()) + store_.undelivered() > backlog_max) {
        return;
      }
    }
    if (Await(0) && o_.endure > 0) {
      store_.Verify();
      Await(0);
    }
  }

  // Spreads the lists of all API servers and resources evenly over the period.
  void ListIfDue(double at) {
    constexpr int kWatched = kEvents;
    if (o_.list_period > 0 && at >= o_.list_period * lists_ / (kWatched * o_.mix.api_servers)) {
      store_.List(lists_ / kWatched % o_.mix.api_servers, static_cast<Resource>(lists_ % kWatched));
      ++lists_;
    }
  }

  void ClosedLoop() {
    const Clock::time_point end = begin_ + Seconds(o_.seconds);
    for (int64_t sent = 0; Clock::now() < end && Await(o_.updaters - 1); ++sent) {
      store_.Send(mix_.FlipReadiness(static_cast<size_t>(sent % o_.mix.pods)), Clock::now());
    }
    Await(0);
  }

  const Options o_;
  Mix mix_;
  StoreClient store_;
  Clock::time_point begin_;
  int reports_ = 0;
  int lists_ = 0;
  int64_t next_compaction_ = 1;
};

}  // namespace
}  // namespace mainstay::bench

int main(int argc, char** argv) {
  const auto options = mainstay::bench::ParseOptions(argc, argv);
  if (!options) {
    std::fputs(mainstay::bench::kUsage, stderr);
    return 2;
  }
  if (!options->dump.empty()) {
    mainstay::bench::Dump(*options);
    return 0;
  }
  if (options->endure > 0) {
    std::signal(SIGINT, [](int) { mainstay::bench::interrupted = 1; });
  }
  // Without a short time slice, the generator's own wait for a CPU would inflate the latencies.
  mainstay::UseShortTimeSlice();
  return mainstay::bench::Run(*options).Execute();
}
