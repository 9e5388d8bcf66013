#include "base/profile/heap.h"

#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <cinttypes>
#include <cmath>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <utility>
#include <vector>

#include "absl/cleanup/cleanup.h"

#include "base/profile/pprof.h"

// jemalloc's control function. It is declared weak so that tests and sanitizer builds link without
// jemalloc. The symbol is null in those builds.
extern "C" __attribute__((weak)) int mallctl(const char*, void*, size_t*, void*, size_t);

namespace mainstay::profile {
namespace {

Status SetInJemalloc(const char* name, void* value, size_t size) {
  const int error = mallctl == nullptr ? ENOENT : mallctl(name, nullptr, nullptr, value, size);
  if (error == ENOENT) {
    return FailedPrecondition("heap profiles need jemalloc with its option prof:true");
  }
  return error == 0 ? absl::OkStatus() : ErrnoStatus(name, error);
}

// Parses a jemalloc heap dump, whose format is described in jemalloc(3). The first line is
// "heap_v2/PERIOD". Each stack has a line "@ ADDRESS..." and a line "t*: OBJECTS: BYTES".
StatusOr<StackProfile> ReadHeapDump(const std::string& path) {
  StackProfile profile{
      .count_type = "inuse_objects", .amount_type = "inuse_space", .amount_unit = "bytes"};
  std::ifstream dump(path);
  std::string line;
  if (!std::getline(dump, line) ||
      std::sscanf(line.c_str(), "heap_v2/%" SCNd64, &profile.period) != 1 || profile.period <= 0) {
    return Internal("jemalloc's heap dump has an unknown format");
  }
  std::vector<uintptr_t> stack;
  while (std::getline(dump, line)) {
    double objects = 0, bytes = 0;
    if (line.starts_with("@")) {
      stack.clear();
      char* at = line.data() + 1;
      while (const uintptr_t return_address = std::strtoull(at, &at, 16)) {
        stack.push_back(return_address - 1);
      }
    } else if (!stack.empty() &&
               std::sscanf(line.c_str(), " t*: %lf: %lf", &objects, &bytes) == 2 && objects > 0 &&
               bytes > 0) {
      const double chance = -std::expm1(-bytes / objects / static_cast<double>(profile.period));
      profile.samples.push_back(
          {std::exchange(stack, {}), std::llround(objects / chance), std::llround(bytes / chance)});
    }
  }
  return profile;
}

}  // namespace

Status StartHeapSampling() {
  bool active = true;
  return SetInJemalloc("prof.active", &active, sizeof active);
}

StatusOr<std::string> HeapProfile() {
  // jemalloc can only write a dump to a path. Use an in-memory file, which works even if the disk
  // is full or read-only.
  const int fd = ::memfd_create("heap-profile", MFD_CLOEXEC);
  if (fd < 0) {
    return ErrnoStatus("memfd_create", errno);
  }
  const absl::Cleanup close = [fd] { ::close(fd); };
  const std::string path = "/proc/self/fd/" + std::to_string(fd);
  const char* name = path.c_str();
  MS_RETURN_IF_ERROR(SetInJemalloc("prof.dump", &name, sizeof name));
  MS_ASSIGN_OR_RETURN(StackProfile profile, ReadHeapDump(path));
  profile.hidden_frames =
      R"(\[libjemalloc.*|operator new.*|_Zn[wa]m.*|(m|c|re|aligned_)alloc|(je_)?malloc_default|)"
      R"(posix_memalign|.*fallback_impl.*)";
  return EncodePprof(profile);
}

}  // namespace mainstay::profile
