#include "base/common/resources.h"

#include <sched.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <sstream>
#include <thread>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"

namespace mainstay {
namespace {

using Words = std::vector<std::string>;

std::string ReadKernelFile(const std::string& path) {
  std::ostringstream text;
  text << std::ifstream(path).rdbuf();
  return text.str();
}

Words WordsOf(const std::string& text, const char* separators) {
  return absl::StrSplit(text, absl::ByAnyChar(separators), absl::SkipEmpty());
}

// Returns the word at `index` as a number. Returns 0 for anything else, such as "max" or "-1".
size_t NumberAt(const std::string& text, size_t index) {
  const Words words = WordsOf(text, " \n");
  size_t number = 0;
  return index < words.size() && absl::SimpleAtoi(words[index], &number) ? number : 0;
}

std::string UnescapeMountPath(const std::string& path) {
  return absl::StrReplaceAll(path, {{"\\040", " "}, {"\\134", "\\"}});
}

// If the line `mount` of mountinfo shows the cgroup `path`, appends the directories of that cgroup and
// of its ancestors. `controllers` names the hierarchy, and is empty for cgroups v2.
void AddCgroupDirectories(const std::string& mount,
                          const Words& controllers,
                          const std::string& path,
                          Words* out) {
  const Words words = WordsOf(mount, " ");
  const auto dash = std::ranges::find(words, "-");
  if (dash - words.begin() < 5 || words.end() - dash < 3 ||
      dash[1] != (controllers.empty() ? "cgroup2" : "cgroup")) {
    return;
  }
  if (!controllers.empty() && std::ranges::count(WordsOf(words.back(), ","), controllers[0]) == 0) {
    return;
  }
  // A container without a cgroup namespace sees its full path, but has only that subtree mounted.
  const Words root = WordsOf(UnescapeMountPath(words[3]), "/");
  const Words own = WordsOf(path, "/");
  auto [in_root, below] = std::ranges::mismatch(root, own);
  if (in_root != root.end() || (below != own.end() && *below == "..")) {
    return;
  }
  out->push_back(UnescapeMountPath(words[4]));
  for (; below != own.end(); ++below) {
    out->push_back(out->back() + "/" + *below);
  }
}

Words CgroupDirectories(const KernelFileReader& read) {
  const Words mounts = WordsOf(read("/proc/self/mountinfo"), "\n");
  Words directories;
  for (const std::string& line : WordsOf(read("/proc/self/cgroup"), "\n")) {
    if (const Words parts = absl::StrSplit(line, absl::MaxSplits(':', 2)); parts.size() == 3) {
      for (const std::string& mount : mounts) {
        AddCgroupDirectories(mount, WordsOf(parts[1], ","), parts[2], &directories);
      }
    }
  }
  return directories;
}

size_t PageBytes() {
  return static_cast<size_t>(::sysconf(_SC_PAGESIZE));
}

Resources HostResources() {
  Resources host{.memory_bytes = static_cast<size_t>(::sysconf(_SC_PHYS_PAGES)) * PageBytes(),
                 .processors = std::max(1U, std::thread::hardware_concurrency())};
  // The affinity mask also reflects a cpuset.
  if (cpu_set_t allowed; ::sched_getaffinity(::getpid(), sizeof allowed, &allowed) == 0) {
    host.processors = static_cast<size_t>(CPU_COUNT(&allowed));
  }
  return host;
}

}  // namespace

std::string_view MemorySourceName(MemorySource source) {
  return source == MemorySource::kHost     ? "host"
         : source == MemorySource::kCgroup ? "cgroup"
                                           : "flag";
}

Resources LimitByCgroups(Resources host, const KernelFileReader& read) {
  const auto limit_memory = [&](size_t bytes) {
    if (bytes > 0 && bytes < host.memory_bytes) {
      host.memory_bytes = bytes;
      host.memory_source = MemorySource::kCgroup;
    }
  };
  for (const std::string& dir : CgroupDirectories(read)) {
    for (const char* file : {"/memory.max", "/memory.high", "/memory.limit_in_bytes"}) {
      limit_memory(NumberAt(read(dir + file), 0));
    }
    // With cgroups v1, this line also covers the ancestors that a container cannot see.
    const std::string stat = read(dir + "/memory.stat");
    if (const size_t at = stat.find("hierarchical_memory_limit "); at != std::string::npos) {
      limit_memory(NumberAt(stat.substr(at), 1));
    }
    for (const std::string& cpu : {read(dir + "/cpu.max"), read(dir + "/cpu.cfs_quota_us") + " " +
                                                               read(dir + "/cpu.cfs_period_us")}) {
      if (const size_t quota = NumberAt(cpu, 0), period = NumberAt(cpu, 1);
          quota > 0 && period > 0) {
        host.processors = std::min(host.processors, (quota - 1) / period + 1);
      }
    }
  }
  return host;
}

Resources ProcessResources(size_t memory_override) {
  static const Resources kFound = LimitByCgroups(HostResources(), ReadKernelFile);
  return memory_override == 0 ? kFound
                              : Resources{memory_override, MemorySource::kFlag, kFound.processors};
}

size_t AnonymousMemoryBytes() {
  const std::string pages = ReadKernelFile("/proc/self/statm");
  return (NumberAt(pages, 1) - NumberAt(pages, 2)) * PageBytes();
}

}  // namespace mainstay
