// Recognizes a live copy, which is a copy of a data directory that was made while its member was
// running. `kubeadm upgrade` makes such a copy.
//
// The files of a live copy are from different moments, so its sync mark can lie beyond the end of
// its WAL. In the original directory, the same bytes would mean that the disk has lost acknowledged
// writes. To tell the two apart, a member records the fingerprint of member.id, which changes
// when the directory is copied. The fingerprint is the file's creation time or inode number.
//
// Threads     The functions block while they read the WAL.
// Sources     Decision D141.
#pragma once

#include <string>

#include "member/datadir/log_salvage.h"

namespace mainstay::member {

inline constexpr char kFingerprintFile[] = "/fingerprint";

// Records that `member_dir` is the directory in which the member runs. A failure is only logged.
void RecordFingerprint(FileSystem& files, const std::string& member_dir);

// Returns true if the damage in `plan` may come from a live copy, which is enough for a restore.
// The WAL must be intact by itself, and the member must not be known to have run in `member_dir`.
bool MayBeLiveCopy(FileSystem& files, const std::string& member_dir, const LogSalvage& plan);

// Returns true if the directory is known to be a copy, and its only defect is that the newest WAL
// segment was copied before its last records were written. That is enough for a startup.
bool IsLiveCopy(FileSystem& files, const LogSalvage& plan);

// Logs which entries the live copy lacks.
void WarnOfLiveCopy(const LogSalvage& plan);

}  // namespace mainstay::member
