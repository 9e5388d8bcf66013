#include "member/datadir/member_id.h"

#include <sstream>

#include "fmt/format.h"

#include "base/common/crc32c.h"
#include "base/common/log.h"
#include "base/common/text.h"

namespace mainstay::member {
namespace {

// The files hold one line each. The limit only keeps a damaged file from filling the memory.
constexpr uint64_t kMemberIdBytesMax = 4096;

std::string MemberIdText(const LogIdentity& identity, unsigned format = kDataDirFormat) {
  return LineWithChecksum(fmt::format("format {} {}", format, identity.ToString()));
}

// Returns true if `text` ends with the checksum that it would have in a format that this version
// reads.
bool HasChecksumOfKnownFormat(std::string_view text, const LogIdentity& identity) {
  for (unsigned format = kOldestDataDirFormat; format <= kDataDirFormat; ++format) {
    const std::string known = MemberIdText(identity, format);
    if (text.ends_with(known.substr(known.rfind(' ')))) {
      return true;
    }
  }
  return false;
}

}  // namespace

StatusOr<std::optional<LogIdentity>> ReadMemberId(FileSystem& files, const std::string& dir) {
  const std::string path = dir + kMemberIdFile;
  const StatusOr<std::string> text = ReadWholeFile(files, path, kMemberIdBytesMax);
  if (absl::IsNotFound(text.status())) {
    return std::nullopt;
  }
  std::istringstream words(text.value_or(""));
  std::string label;
  unsigned format = 0;
  const bool newer = words >> label >> format && label == "format" && format > kDataDirFormat;
  uint64_t cluster = 0, member = 0, instance = 0;
  words >> std::hex >> label >> cluster >> label >> member >> label >> instance;
  const LogIdentity identity{MemberId(member), ClusterId(cluster), instance};
  // A format number that is too high means either a newer Mainstay version or a corrupted digit. To
  // tell them apart, rebuild the line with each known format number. If the file's checksum matches
  // a rebuilt line, the digit was corrupted. If not, report the newer format. Ignoring the file
  // as damaged would let this version open files that it does not understand.
  if (newer && !HasChecksumOfKnownFormat(*text, identity)) {
    return FailedPrecondition(
        fmt::format("{} says format {}, but this version of Mainstay reads formats up to {}; start "
                    "the newer version that wrote it",
                    path, format, kDataDirFormat));
  }
  if (text.ok() && *text == MemberIdText(identity, format)) {
    return identity;
  }
  MS_LOG(kWarn, "ignoring a damaged copy of the member's identity")
      .Str("path", path)
      .Error(text.ok() ? "checksum mismatch" : Message(text.status()));
  return std::nullopt;
}

std::optional<unsigned> OldFormatOf(FileSystem& files, const std::string& dir) {
  const std::string line =
      ReadWholeFile(files, dir + kMemberIdFile, kMemberIdBytesMax).value_or("");
  const bool intact = line == LineWithChecksum(line.substr(0, line.rfind(" crc ")));
  for (unsigned format = 1; intact && format < kOldestDataDirFormat; ++format) {
    if (line.starts_with(fmt::format("format {} ", format))) {
      return format;
    }
  }
  return std::nullopt;
}

Status WriteMemberId(FileSystem& files, const std::string& dir, const LogIdentity& identity) {
  return WriteFileAtomically(files, dir + kMemberIdFile, MemberIdText(identity));
}

StatusOr<uint64_t> ReadDirectoryId(FileSystem& files, const std::string& member_dir) {
  MS_ASSIGN_OR_RETURN(const auto line, ReadCheckedLine(files, member_dir + kDirectoryIdFile));
  return ToInteger<uint64_t>(line.value_or(""), 16).value_or(0);
}

Status WriteDirectoryId(FileSystem& files, const std::string& member_dir, uint64_t id) {
  return WriteFileAtomically(files, member_dir + kDirectoryIdFile,
                             LineWithChecksum(fmt::format("{:016x}", id)));
}

StatusOr<std::optional<std::string>> ReadCheckedLine(FileSystem& files, const std::string& path) {
  const StatusOr<std::string> line = ReadWholeFile(files, path, kMemberIdBytesMax);
  if (absl::IsNotFound(line.status())) {
    return std::nullopt;
  }
  MS_RETURN_IF_ERROR(line.status());
  std::string text = line->substr(0, line->rfind(" crc "));
  if (*line == LineWithChecksum(text)) {
    return text;
  }
  MS_LOG(kWarn, "ignoring a damaged file").Str("path", path).Error("checksum mismatch");
  return std::nullopt;
}

std::string LineWithChecksum(std::string_view text) {
  return fmt::format("{} crc {:08x}\n", text, Crc32c(text));
}

}  // namespace mainstay::member
