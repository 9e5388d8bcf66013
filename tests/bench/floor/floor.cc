// The `floor` command measures the least that three Raft members must spend on a write, as a
// yardstick for real servers. Three single-threaded processes do only this for each 600-byte write:
//
// 1. A member receives the request over TLS. A follower forwards it to the leader.
// 2. The leader sends it to both followers. All three append it to a file durably, and the
//    followers acknowledge it.
// 3. The leader sends the commit index at once to each follower that has a client or a watcher for
//    the write. Other followers learn it from the next message.
// 4. The member that received the request responds, and two members each send a watch event.
//
// Each member handles all messages that have arrived as one batch, and the leader sends heartbeats
// every 100 ms. There is no HTTP/2, no protobuf, no checksum and no store. The client sends at a
// fixed rate, and its own CPU time is not counted. The result is one line of JSON.
#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <cstdlib>
#include <deque>
#include <map>
#include <optional>

#include "fmt/format.h"

#include "tests/bench/floor/link.h"
#include "tests/bench/latency.h"

namespace mainstay::bench {
namespace {

using namespace std::chrono_literals;
using Clock = std::chrono::steady_clock;

constexpr char kUsage[] = R"(usage: floor [--NAME=VALUE]...
  --rate=50       writes per second
  --seconds=10    the duration of the run
  --dir=.         a directory on the disk to measure
  --to=all        the members that get requests in turn: all or leader
  --sync=direct   direct (O_DIRECT and O_DSYNC), fdatasync, or none (a write to the page cache)
)";

constexpr size_t kMembers = 3;
constexpr size_t kLeader = 0;

struct Options {
  double rate;
  uint64_t writes;
  std::string dir;
  bool only_leader;
  std::string sync;
};

// A member's WAL. The file is written once in advance, so that a sync changes no metadata.
class Log {
 public:
  explicit Log(const Options& options) : sync_(options.sync) {
    std::string path = options.dir + "/floor.XXXXXX";
    const int flags = sync_ == "direct" ? O_DIRECT | O_DSYNC : 0;
    fd_ = mkostemp(path.data(), flags);
    Require(fd_ >= 0 && unlink(path.c_str()) == 0, "create a file in " + options.dir);
    // Small writes keep the page cache's folios small. The kernel accounts for a whole dirty folio.
    const size_t step = flags != 0 ? kFileBytes : kBlockBytes;
    for (size_t offset = 0; offset < kFileBytes; offset += step) {
      Write(offset, step);
    }
    Require(fsync(fd_) == 0, "fsync");
  }

  // Appends `entries` entries with one write, and makes them durable.
  void Append(size_t entries) {
    const size_t bytes = std::min(entries * kWriteBytes, kFileBytes);
    const size_t start = end_ + bytes > kFileBytes ? 0 : end_;
    end_ = start + bytes;
    if (sync_ == "direct") {
      const size_t first = start / kBlockBytes * kBlockBytes;
      Write(first, (end_ - first + kBlockBytes - 1) / kBlockBytes * kBlockBytes);
    } else {
      Write(start, bytes);
      Require(sync_ == "none" || fdatasync(fd_) == 0, "fdatasync");
    }
  }

 private:
  static constexpr size_t kBlockBytes = 4096;
  static constexpr size_t kFileBytes = 4 << 20;

  void Write(size_t offset, size_t bytes) const {
    alignas(kBlockBytes) static std::array<char, kFileBytes> content;
    // A virtual disk may take a shortcut for blocks of zeros.
    std::fill_n(content.begin(), bytes, 'x');
    Require(pwrite(fd_, content.data(), bytes, static_cast<off_t>(offset)) ==
                static_cast<ssize_t>(bytes),
            "write the log");
  }

  std::string sync_;
  int fd_;
  size_t end_ = 0;
};

class Member {
 public:
  // `peers` leads to the followers in their order, or to the leader.
  Member(size_t id, Log log, Link requests, Link events, std::vector<Link> peers)
      : id_(id),
        log_(std::move(log)),
        requests_(std::move(requests)),
        events_(std::move(events)),
        peers_(std::move(peers)) {}

  [[noreturn]] void Run() {
    std::vector<Link*> links;
    for (Link& peer : peers_) {
      links.push_back(&peer);
    }
    links.insert(links.end(), {&requests_, &events_});
    Loop loop(links, id_ == kLeader ? 100ms : 0ms);
    while (true) {
      if (loop.Turn([this](size_t link, const Message& message) { Handle(link, message); }) > 0) {
        SendToPeers(Kind::kHeartbeat, {});
      }
      Persist();
      if (id_ == kLeader) {
        Commit();
      }
      Apply();
    }
  }

 private:
  uint64_t last_index() const { return applied_ + unapplied_.size(); }

  void SendToPeers(Kind kind, Message message) {
    message.index = id_ == kLeader ? commit_ : durable_;
    for (Link& peer : peers_) {
      peer.Send(kind, message);
    }
  }

  void Handle(size_t link, const Message& message) {
    if (message.kind == Kind::kRequest && id_ == kLeader) {
      unapplied_.push_back(message);
      SendToPeers(Kind::kAppend, message);
    } else if (message.kind == Kind::kRequest) {
      SendToPeers(Kind::kRequest, message);
    } else if (message.kind == Kind::kAck) {
      acknowledged_.at(link) = message.index;
    } else {
      commit_ = message.index;
      if (message.kind == Kind::kAppend) {
        unapplied_.push_back(message);
      } else if (message.kind == Kind::kHeartbeat) {
        SendToPeers(Kind::kAck, {});
      }
    }
  }

  // Makes the new entries durable. The leader sends them first, so that all three sync in parallel.
  void Persist() {
    if (durable_ == last_index()) {
      return;
    }
    for (Link& peer : peers_) {
      peer.Flush();
    }
    log_.Append(last_index() - durable_);
    durable_ = last_index();
    if (id_ != kLeader) {
      SendToPeers(Kind::kAck, {});
    }
  }

  // Advances the commit index. The leader has synced all entries, so one follower makes a majority.
  void Commit() {
    commit_ = std::ranges::max(acknowledged_);
    const auto end = unapplied_.begin() + static_cast<ptrdiff_t>(commit_ - applied_);
    for (size_t follower = 1; follower < kMembers; ++follower) {
      if (std::any_of(unapplied_.begin(), end, [follower](const Message& entry) {
            return entry.origin == follower || entry.unwatched != follower;
          })) {
        peers_[follower - 1].Send(Kind::kCommit, {.index = commit_});
      }
    }
  }

  void Apply() {
    for (; applied_ < commit_; ++applied_, unapplied_.pop_front()) {
      const Message& entry = unapplied_.at(0);
      if (entry.origin == id_) {
        requests_.Send(Kind::kResponse, entry);
      }
      if (entry.unwatched != id_) {
        events_.Send(Kind::kEvent, entry);
      }
    }
  }

  const size_t id_;
  Log log_;
  Link requests_;
  Link events_;
  std::vector<Link> peers_;
  std::deque<Message> unapplied_;
  uint64_t durable_ = 0;
  uint64_t commit_ = 0;
  uint64_t applied_ = 0;
  std::array<uint64_t, kMembers - 1> acknowledged_{};
};

struct Cluster {
  std::vector<pid_t> pids;
  std::vector<Link> links;  // For each member, the link for requests and then the one for events.
};

// Prepares all files and connections, and only then starts a process for each member. The
// preparation therefore does not count as the members' work.
Cluster StartCluster(const Options& options) {
  std::array<std::vector<Link>, kMembers> peers;
  for (size_t follower = 1; follower < kMembers; ++follower) {
    const auto ends = Link::Connect();
    peers[kLeader].push_back(ends.first);
    peers[follower].push_back(ends.second);
  }
  Cluster cluster;
  std::vector<Member> members;
  for (size_t id = 0; id < kMembers; ++id) {
    const auto requests = Link::Connect();
    const auto events = Link::Connect();
    cluster.links.insert(cluster.links.end(), {requests.first, events.first});
    members.emplace_back(id, Log(options), requests.second, events.second, peers[id]);
  }
  const pid_t parent = getpid();
  for (Member& member : members) {
    const pid_t pid = fork();
    Require(pid >= 0, "fork");
    if (pid == 0) {
      Require(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent, "follow the client");
      member.Run();
    }
    cluster.pids.push_back(pid);
  }
  return cluster;
}

struct Latencies {
  LatencyHistogram responses;
  LatencyHistogram events;
};

// Sends all writes, and waits for their responses and events. A latency starts when the write is
// due, even if the client sends it later.
Latencies RunClient(const Options& options, Cluster& cluster) {
  std::vector<Link*> links;
  for (Link& link : cluster.links) {
    links.push_back(&link);
  }
  const std::chrono::nanoseconds period(static_cast<int64_t>(1e9 / options.rate));
  const Clock::time_point start = Clock::now();
  Loop loop(links, period);
  Latencies out;
  const auto record = [&](size_t, const Message& message) {
    const auto latency = Clock::now() - (start + period * static_cast<int64_t>(message.write + 1));
    (message.kind == Kind::kEvent ? out.events : out.responses)
        .Record(static_cast<uint64_t>(latency / 1us));
  };
  for (uint64_t sent = 0;
       out.responses.count() < options.writes || out.events.count() < 2 * options.writes;) {
    const uint64_t due = std::min(sent + loop.Turn(record), options.writes);
    for (; sent < due; ++sent) {
      // Nine consecutive writes cover each placement of the client and the watchers.
      const auto origin = static_cast<uint8_t>(options.only_leader ? kLeader : sent % kMembers);
      const auto unwatched = static_cast<uint8_t>(sent / kMembers % kMembers);
      links[size_t{2} * origin]->Send(Kind::kRequest,
                                      {.origin = origin, .unwatched = unwatched, .write = sent});
    }
    Require(waitpid(-1, nullptr, WNOHANG) == 0, "a member has exited");
  }
  return out;
}

// Ends the members and returns the resources that they have used together.
rusage StopCluster(const Cluster& cluster) {
  for (const pid_t pid : cluster.pids) {
    Require(kill(pid, SIGKILL) == 0 && waitpid(pid, nullptr, 0) == pid, "stop a member");
  }
  rusage used{};
  Require(getrusage(RUSAGE_CHILDREN, &used) == 0, "getrusage");
  return used;
}

void Report(const Latencies& latencies, const rusage& used) {
  const auto per_write = [&](int64_t total) {
    return static_cast<double>(total) / static_cast<double>(latencies.responses.count());
  };
  const int64_t cpu_us = (used.ru_utime.tv_sec + used.ru_stime.tv_sec) * 1'000'000 +
                         used.ru_utime.tv_usec + used.ru_stime.tv_usec;
  fmt::print(R"({{"writes": {}, "events": {}, "cpu_us_per_write": {:.1f}, )"
             R"("device_bytes_per_write": {:.0f}, "sleeps_per_write": {:.1f}, )"
             R"("write_p50_us": {}, "write_p99_us": {}, "watch_p50_us": {}, "watch_p99_us": {}}})"
             "\n",
             latencies.responses.count(), latencies.events.count(), per_write(cpu_us),
             per_write(used.ru_oublock * 512), per_write(used.ru_nvcsw),
             latencies.responses.Quantile(0.5), latencies.responses.Quantile(0.99),
             latencies.events.Quantile(0.5), latencies.events.Quantile(0.99));
}

std::optional<Options> ParseOptions(const std::vector<std::string>& arguments) {
  std::map<std::string, std::string> flags{
      {"--rate", "50"}, {"--seconds", "10"}, {"--dir", "."}, {"--to", "all"}, {"--sync", "direct"}};
  for (const std::string& argument : arguments) {
    const size_t equals = argument.find('=');
    const auto flag = flags.find(argument.substr(0, equals));
    if (equals == std::string::npos || flag == flags.end()) {
      return std::nullopt;
    }
    flag->second = argument.substr(equals + 1);
  }
  const double rate = std::strtod(flags["--rate"].c_str(), nullptr);
  const double writes = rate * std::strtod(flags["--seconds"].c_str(), nullptr);
  const std::string& to = flags["--to"];
  const std::string& sync = flags["--sync"];
  if (rate > 0 && rate <= 1e6 && writes >= 1 && writes <= 1e9 && (to == "all" || to == "leader") &&
      (sync == "direct" || sync == "fdatasync" || sync == "none")) {
    return Options{rate, static_cast<uint64_t>(writes), flags["--dir"], to == "leader", sync};
  }
  return std::nullopt;
}

}  // namespace
}  // namespace mainstay::bench

int main(int argc, char** argv) {
  using namespace mainstay::bench;  // NOLINT(google-build-using-namespace): only in main().
  const std::optional<Options> options = ParseOptions({argv + 1, argv + argc});
  if (!options) {
    fmt::print(stderr, "{}", kUsage);
    return 2;
  }
  Cluster cluster = StartCluster(*options);
  const Latencies latencies = RunClient(*options, cluster);
  Report(latencies, StopCluster(cluster));
}
