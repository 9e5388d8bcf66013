#include "member/datadir/history_file.h"

#include <algorithm>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/go_text.h"
#include "base/common/log.h"
#include "base/common/sha256.h"
#include "base/common/text.h"
#include "member/datadir/member_id.h"

namespace mainstay::server {
namespace {

constexpr uint64_t kHistoryFileBytesMax = 4096;
constexpr size_t kOriginBytesMax = 256;

// Returns the file's line without its checksum, or nullopt if the file is absent or damaged.
StatusOr<std::optional<std::string>> ReadCheckedLine(FileSystem& files, const std::string& path) {
  const StatusOr<std::string> line = ReadWholeFile(files, path, kHistoryFileBytesMax);
  if (absl::IsNotFound(line.status())) {
    return std::nullopt;
  }
  MS_RETURN_IF_ERROR(line.status());
  std::string text = line->substr(0, line->rfind(" crc "));
  if (*line == LineWithChecksum(text)) {
    return text;
  }
  MS_LOG(kWarn, "ignoring a damaged history file").Str("path", path).Error("checksum mismatch");
  return std::nullopt;
}

}  // namespace

History BootstrappedHistory() {
  return {.start = HistoryStart::kBootstrapped, .first_revision = 1, .origin = "an empty store"};
}

uint64_t HistoryIdOfEntry(std::string_view entry) {
  return std::max<uint64_t>(LoadBE64(Sha256Of(entry).data()), 1);
}

std::string HistoryToJson(const History& history) {
  std::string out = fmt::format(
      R"({{"id":"{:016x}","parent":"{:016x}","start":"{}","first_revision":{},"origin":)",
      history.id, history.parent, NameOf(history.start), history.first_revision);
  AppendJsonString(&out, history.origin);
  return out + fmt::format(R"(,"began_ms":{}}})", history.began_ms);
}

std::optional<History> HistoryFromJson(const Json& json) {
  const auto id = ToInteger<uint64_t>(json["id"].String(), 16);
  const auto parent = ToInteger<uint64_t>(json["parent"].String(), 16);
  History out{.id = id.value_or(0),
              .parent = parent.value_or(0),
              .first_revision = json["first_revision"].Signed(),
              .origin = json["origin"].String(),
              .began_ms = json["began_ms"].Signed()};
  using enum HistoryStart;
  for (const HistoryStart start : {kBootstrapped, kRestored, kForced}) {
    if (json["start"].String() == NameOf(start)) {
      out.start = start;
    }
  }
  if (!json.ok() || !id || !parent || out.origin.size() > kOriginBytesMax) {
    return std::nullopt;
  }
  return out;
}

StatusOr<std::optional<StoredHistory>> ReadHistory(FileSystem& files,
                                                   const std::string& member_dir) {
  MS_ASSIGN_OR_RETURN(const std::optional<std::string> text,
                      ReadCheckedLine(files, member_dir + kHistoryFile));
  if (!text) {
    return std::nullopt;
  }
  const Json json(*text);
  const bool unused = json["unused"].Bool();
  const std::optional<History> history = HistoryFromJson(json["history"]);
  if (!history) {
    return FailedPrecondition(member_dir + kHistoryFile + " has an unknown format");
  }
  return StoredHistory{*history, unused};
}

Status WriteHistory(FileSystem& files, const std::string& member_dir, const StoredHistory& stored) {
  const std::string text =
      fmt::format(R"({{"history":{},"unused":{}}})", HistoryToJson(stored.history), stored.unused);
  return WriteFileAtomically(files, member_dir + kHistoryFile, LineWithChecksum(text));
}

std::string ReadOrigin(FileSystem& files, const std::string& member_dir) {
  const auto text = ReadCheckedLine(files, member_dir + kOriginFile);
  if (!text.ok()) {
    MS_LOG(kWarn, "ignoring an unreadable history file").Error(Message(text.status()));
  }
  return text.value_or(std::nullopt).value_or("");
}

}  // namespace mainstay::server
