// Writes the data of a stopped member as a data directory of etcd: `mainstayutl export`.
//
// Invariants  I1 it is the same member to Raft: ids, term, vote and every entry behind the store,
//                committed or not. So it may return to a cluster that has kept running.
//             I2 <output>/member appears whole and durable, or not at all.
//             I3 the member's own store and log keep their content.
//             I4 in place, Mainstay can start until the commit, etcd after FinishExport(), and
//                neither in between.
// Threads     The caller's; takes as long as the store is large.
// Errors      DataLoss for a member that is damaged or has lost entries. FailedPrecondition if the
//             output is not empty, or the other members run a newer cluster version.
// Limits      Memory: the key index, and the entries that the store lacks.
// Sources     docs/migration.md.
#pragma once

#include <string>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "member/datadir/data_dir.h"
#include "member/state/version.h"
#include "store/backend/backend.h"

namespace mainstay::takeover {

struct ExportOptions {
  std::string output_dir;  // empty: in place, and FinishExport() must follow
  Version version;         // of the etcd that will run on it
  // All members are stopped and exported alike, so the cluster version may be lowered.
  bool whole_cluster = false;
};

// `store` is that of `dir`, which is open and locked.
Status ExportEtcdDir(FileSystem& files,
                     const server::DataDir& dir,
                     backend::Backend& store,
                     const ExportOptions& options);

// Puts a committed export in the place of the member's files, which are kept. May be repeated.
// REQUIRES: the store and the directory are closed.
Status FinishExport(FileSystem& files, const server::Options& member);

}  // namespace mainstay::takeover
