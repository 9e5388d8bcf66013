// Finds out how much memory and how many processors this process may use.
//
// Role        base/common/budgets.h divides these resources among the components.
// Errors      A file that is missing or malformed imposes no limit.
// Sources     cgroups(7), cgroup_namespaces(7) and proc_pid_mountinfo(5).
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

namespace mainstay {

enum class MemorySource : uint8_t { kHost, kCgroup, kFlag };

// Returns "host", "cgroup" or "flag".
std::string_view MemorySourceName(MemorySource source);

struct Resources {
  size_t memory_bytes = 0;
  MemorySource memory_source = MemorySource::kHost;
  size_t processors = 1;  // A CPU quota is rounded up.
};

// Returns the content of a file, or an empty string if it cannot be read.
using KernelFileReader = std::function<std::string(const std::string& path)>;

// Returns `host`, lowered to the tightest limits of this process's cgroups and of their visible
// ancestors. Supports cgroups v1 and v2.
Resources LimitByCgroups(Resources host, const KernelFileReader& read);

// Returns the resources of this process as they were at the first call. If `memory_override` is not
// 0, it replaces the amount of memory. Thread-safe.
Resources ProcessResources(size_t memory_override = 0);

// Returns the resident memory of this process that no file backs, or 0 if it is unknown. Thread-safe.
size_t AnonymousMemoryBytes();

}  // namespace mainstay
