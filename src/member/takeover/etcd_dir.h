// Reads the data directory of a stopped etcd 3.5, 3.6 or 3.7 and determines the state that etcd
// itself would recover from it. This is the first step in converting the directory for Mainstay
// (takeover.h).
//
// Threads     ReadEtcdDir() runs on the caller's thread. It reads the WAL and every bucket of the
//             database except "key", and changes nothing.
// Errors      DataLoss means that a file is damaged or that the files do not belong together.
//             FailedPrecondition is returned for an unsupported etcd version and for v2 data.
// Limits      The Raft entries that etcd has not applied are kept in memory. So are the index and
//             term of every entry since the last snapshot.
// Sources     etcd, server/etcdserver/bootstrap.go.
#pragma once

#include <string>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "member/datadir/data_dir.h"
#include "member/state/options.h"
#include "store/membership/cluster.h"
#include "store/wal/wal.h"

namespace mainstay::takeover {

// The name of etcd's database file in member/snap.
inline constexpr char kEtcdDatabase[] = "/db";

// What to do if the directory holds keys of etcd's v2 API, which Mainstay does not serve.
enum class V2Data : uint8_t { kRefuse, kLeaveBehind };

// The state recovered from etcd's data directory.
struct EtcdMember {
  // Path of the database. This is snap/db, or a snapshot file that etcd had received from its
  // leader but not yet moved into place.
  std::string database;
  // The contents of the WAL that Mainstay will start from. `log.snapshot` is the last entry that
  // etcd's database has applied, and `log.entries` are the later entries, some of which may be
  // uncommitted.
  wal::Contents log;
  membership::View cluster;  // The membership as of `log.snapshot`.
};

// Reads and validates the etcd data in `dir`.
StatusOr<EtcdMember> ReadEtcdDir(FileSystem& files,
                                 const member::DataDir& dir,
                                 const member::Options& options,
                                 V2Data v2_data = V2Data::kRefuse);

}  // namespace mainstay::takeover
