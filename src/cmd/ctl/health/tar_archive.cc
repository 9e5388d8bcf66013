#include "cmd/ctl/health/tar_archive.h"

#include <fmt/format.h>

#include "base/common/check.h"

namespace mainstay::cmd {

std::string TarArchive(const std::map<std::string, std::string>& files, int64_t time) {
  constexpr size_t kBlockBytes = 512, kPathBytesMax = 100;
  // The offsets of the header's fields. Numbers are octal.
  constexpr size_t kMode = 100, kUser = 108, kGroup = 116, kSize = 124, kTime = 136,
                   kChecksum = 148, kType = 156, kMagic = 257, kVersion = 263;
  std::string archive;
  for (const auto& [path, content] : files) {
    MS_CHECK(path.size() <= kPathBytesMax);
    std::string header(kBlockBytes, '\0');
    const auto set = [&header](size_t offset, const std::string& text) {
      header.replace(offset, text.size(), text);
    };
    set(0, path);
    set(kMode, "0000600");
    set(kUser, "0000000");
    set(kGroup, "0000000");
    set(kSize, fmt::format("{:011o}", content.size()));
    set(kTime, fmt::format("{:011o}", time));
    set(kType, "0");
    set(kMagic, "ustar");
    set(kVersion, "00");
    // The checksum is the sum of the header's bytes, with spaces in its own field.
    set(kChecksum, std::string(8, ' '));
    unsigned checksum = 0;
    for (const char byte : header) {
      checksum += static_cast<unsigned char>(byte);
    }
    set(kChecksum, fmt::format("{:06o}{}", checksum, '\0'));
    archive += header + content;
    archive.append((kBlockBytes - content.size() % kBlockBytes) % kBlockBytes, '\0');
  }
  return archive.append(2 * kBlockBytes, '\0');
}

}  // namespace mainstay::cmd
