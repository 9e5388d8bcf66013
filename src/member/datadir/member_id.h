// The file member.id: the format of a data directory, and whose it is. One copy lies in member/ and
// one in each store that was put to use; the log has the same identity in every segment.
//
// Threads  The caller's; touches the disk.
// Errors   FailedPrecondition for a newer format. A copy that cannot be read or fails its checksum
//          is logged and counts as absent, since there are others.
// Sources  docs/on-disk-format.md, "Identity and format".
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "store/wal/sync_mark.h"

namespace mainstay::server {

inline constexpr char kMemberIdFile[] = "/member.id";
// Format 1 had no member.id and no sync marks, format 2 no record files.
inline constexpr unsigned kDataDirFormat = 3;

using LogIdentity = wal::Metadata;

StatusOr<std::optional<LogIdentity>> ReadMemberId(FileSystem& files, const std::string& dir);
// Brings a copy of an earlier format up to date, so that earlier versions refuse the directory.
Status RaiseFormat(FileSystem& files,
                   const std::string& dir,
                   const std::optional<LogIdentity>& identity);
// Durable when it returns.
Status WriteMemberId(FileSystem& files, const std::string& dir, const LogIdentity& identity);

// Returns `text` followed by " crc ", its CRC-32C in hex and a newline.
std::string LineWithChecksum(std::string_view text);

}  // namespace mainstay::server
