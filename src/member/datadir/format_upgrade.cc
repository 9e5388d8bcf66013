#include "member/datadir/format_upgrade.h"

#include "fmt/format.h"

#include "store/mvcc/upgrade.h"

namespace mainstay::server {

Status UpgradeFormat(FileSystem& files, const DataDir& dir, backend::Backend& store) {
  MS_ASSIGN_OR_RETURN(const uint64_t bytes, mvcc::UpgradeBytes(store));
  if (const Status room = bytes > 0 ? CheckRoom(files, dir.store, bytes) : Status(); !room.ok()) {
    return ResourceExhausted(fmt::format(
        "cannot upgrade the store to format {}: {}; make room, or start the earlier version again",
        kDataDirFormat, Message(room)));
  }
  MS_RETURN_IF_ERROR(RaiseFormat(files, dir.member, dir.identity));
  return mvcc::UpgradeRecords(store);
}

}  // namespace mainstay::server
