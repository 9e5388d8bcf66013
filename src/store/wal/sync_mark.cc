#include "store/wal/sync_mark.h"

#include <tuple>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/log.h"
#include "base/env/disk_errors.h"

namespace mainstay::wal {
namespace {

// An encoded SyncMark is nine 64-bit fields, followed by their checksum.
constexpr size_t kMarkWords = 9;
constexpr size_t kMarkBytes = 8 * (kMarkWords + 1);

StatusOr<SyncMark> ReadMarkFile(FileSystem& fs, const std::string& path) {
  MS_ASSIGN_OR_RETURN(const std::string bytes, ReadWholeFile(fs, path, kMarkBytes));
  const auto word = [&](size_t i) { return LoadBE64(bytes.data() + 8 * i); };
  if (bytes.size() != kMarkBytes || word(kMarkWords) != Crc32c({bytes.data(), 8 * kMarkWords})) {
    return DataLoss(path + ": checksum mismatch");
  }
  return SyncMark{.metadata = {MemberId(word(0)), ClusterId(word(1)), word(2)},
                  .sequence = word(3),
                  .first = Index(word(4)),
                  .offset = word(5),
                  .crc = static_cast<uint32_t>(word(6)),
                  .last = Index(word(7)),
                  .term = Term(word(8))};
}

}  // namespace

std::string Metadata::ToString() const {
  return fmt::format("cluster {:x} member {:x} instance {:x}", cluster.value(), member.value(),
                     instance);
}

std::string EncodeSyncMark(const SyncMark& mark) {
  std::string out;
  out.reserve(kMarkBytes);
  for (const uint64_t word :
       {mark.metadata.member.value(), mark.metadata.cluster.value(), mark.metadata.instance,
        mark.sequence, mark.first.value(), mark.offset, uint64_t{mark.crc}, mark.last.value(),
        mark.term.value()}) {
    AppendBE64(&out, word);
  }
  AppendBE64(&out, Crc32c(out));
  return out;
}

std::optional<SyncMark> ReadSyncMark(FileSystem& fs, const std::string& dir, Status* error) {
  std::optional<SyncMark> out;
  if (dir.empty()) {
    return out;
  }
  for (const char* name : {kNewestMarkFile, kSyncedMarkFile}) {
    const StatusOr<SyncMark> mark = ReadMarkFile(fs, dir + name);
    if (!mark.ok()) {
      if (error != nullptr && IsTransientDiskError(mark.status())) {
        *error = mark.status();
      } else if (!absl::IsNotFound(mark.status())) {
        MS_LOG(kWarn, "ignoring a damaged sync mark of the WAL").Error(Message(mark.status()));
      }
    } else if (!out ||
               std::tie(mark->sequence, mark->offset) > std::tie(out->sequence, out->offset)) {
      out = *mark;
    }
  }
  return out;
}

}  // namespace mainstay::wal
