// What the data directory of a stopped etcd 3.5, 3.6 or 3.7 holds, as etcd itself would recover it.
//
// Threads  The caller's. Reads the log, and the database except for its keys; changes nothing.
// Errors   DataLoss if a file is damaged or the files do not belong together. FailedPrecondition
//          for another version of etcd, and for v2 data.
// Limits   Memory: the entries that the database lacks, and the ids of those since the snapshot.
// Sources  etcd: server/etcdserver/bootstrap.go.
#pragma once

#include <string>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "member/datadir/data_dir.h"
#include "member/state/options.h"
#include "store/membership/cluster.h"
#include "store/wal/wal.h"

namespace mainstay::takeover {

// In member/snap.
inline constexpr char kEtcdDatabase[] = "/db";

// What to do if the directory holds keys of v2 clients, which Mainstay cannot serve.
enum class V2Data : uint8_t { kRefuse, kLeaveBehind };

struct EtcdMember {
  // snap/db, or a leader's snapshot that etcd had accepted and not yet put in its place.
  std::string database;
  // `snapshot` is where the database stands. The entries behind it need not be committed.
  wal::Contents log;
  membership::View cluster;  // at the same index
};

StatusOr<EtcdMember> ReadEtcdDir(FileSystem& files,
                                 const server::DataDir& dir,
                                 const server::Options& options,
                                 V2Data v2_data = V2Data::kRefuse);

}  // namespace mainstay::takeover
