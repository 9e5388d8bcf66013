#include "tests/bench/load/server_use.h"

#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <fstream>
#include <sstream>
#include <string_view>

#include "fmt/format.h"

#include "tests/bench/grpc_client.h"

namespace mainstay::bench {
namespace {

// Returns the user plus system CPU time of a process, in microseconds.
double CpuOf(int pid) {
  clockid_t clock{};
  timespec used{};
  if (clock_getcpuclockid(pid, &clock) != 0 || clock_gettime(clock, &used) != 0) {
    Die(fmt::format("there is no process {}", pid));
  }
  return static_cast<double>(used.tv_sec) * 1e6 + static_cast<double>(used.tv_nsec) / 1e3;
}

// Returns the number that follows `name` in /proc/PID/FILE.
uint64_t ProcNumber(int pid, const char* file, std::string_view name) {
  std::ifstream in(fmt::format("/proc/{}/{}", pid, file));
  for (std::string line; std::getline(in, line);) {
    if (line.starts_with(name)) {
      return std::strtoull(line.c_str() + name.size(), nullptr, 10);
    }
  }
  Die(fmt::format("/proc/{}/{} has no field {}", pid, file, name));
}

ServerUse Now(const std::vector<int>& pids) {
  ServerUse use;
  if (pids.empty()) {
    return use;
  }
  const int pid = pids.front();
  use.cpu_us = CpuOf(pid);
  use.cluster_cpu_us = use.cpu_us;
  for (size_t i = 1; i < pids.size(); ++i) {
    use.cluster_cpu_us += CpuOf(pids[i]);
  }
  use.disk_bytes = ProcNumber(pid, "io", "write_bytes:");
  use.rss_kb = ProcNumber(pid, "status", "VmRSS:");
  use.peak_rss_kb = ProcNumber(pid, "status", "VmHWM:");
  return use;
}

std::string ReadAll(int fd) {
  std::string out;
  char buffer[4096];
  for (ssize_t n = 0; (n = read(fd, buffer, sizeof buffer)) > 0;) {
    out.append(buffer, static_cast<size_t>(n));
  }
  return out;
}

}  // namespace

ServerProbe::ServerProbe(std::vector<int> pids, const std::string& events)
    : pids_(std::move(pids)) {
  if (!events.empty()) {
    StartPerf(events);
  }
  before_ = Now(pids_);
}

ServerUse ServerProbe::Stop() {
  ServerUse use = Now(pids_);
  use.cpu_us -= before_.cpu_us;
  use.cluster_cpu_us -= before_.cluster_cpu_us;
  use.disk_bytes -= before_.disk_bytes;
  if (perf_ != 0) {
    use.counted = StopPerf();
  }
  return use;
}

// Starts perf with its counters disabled and enables them once it is ready, so that perf's own
// startup is not counted.
void ServerProbe::StartPerf(const std::string& events) {
  int control[2];
  int acks[2];
  int output[2];
  if (pipe(control) != 0 || pipe(acks) != 0 || pipe(output) != 0) {
    Die("pipe");
  }
  perf_ = fork();
  if (perf_ < 0) {
    Die("fork");
  }
  if (perf_ == 0) {
    close(control[1]);
    close(acks[0]);
    close(output[0]);
    dup2(output[1], STDERR_FILENO);
    const std::string pipes = fmt::format("fd:{},{}", control[0], acks[1]);
    const std::string pid = std::to_string(pids_.front());
    execlp("perf", "perf", "stat", "-x,", "-D", "-1", "--control", pipes.c_str(), "-e",
           events.c_str(), "-p", pid.c_str(), nullptr);
    std::perror("perf");
    _exit(127);
  }
  close(control[0]);
  close(acks[1]);
  close(output[1]);
  control_ = control[1];
  acks_ = acks[0];
  output_ = output[0];
  std::signal(SIGPIPE, SIG_IGN);
  char response[8];
  if (write(control_, "enable\n", 7) != 7 || read(acks_, response, sizeof response) <= 0) {
    Die("perf cannot count this here: " + ReadAll(output_));
  }
}

// Stops perf and returns the count of each event, parsed from lines like "1234,,EVENT,...".
std::map<std::string, uint64_t> ServerProbe::StopPerf() {
  kill(perf_, SIGINT);
  const std::string text = ReadAll(output_);
  waitpid(perf_, nullptr, 0);
  std::map<std::string, uint64_t> out;
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);) {
    std::istringstream cells(line);
    uint64_t count = 0;
    std::string unit;
    std::string event;
    if (cells >> count && cells.get() == ',' && std::getline(cells, unit, ',') &&
        std::getline(cells, event, ',')) {
      out[event] = count;
    }
  }
  if (out.empty()) {
    Die("perf counted nothing: " + text);
  }
  return out;
}

}  // namespace mainstay::bench
