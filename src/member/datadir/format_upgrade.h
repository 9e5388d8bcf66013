// Brings a data directory of an earlier format to the present one. There is no way back but a
// snapshot.
#pragma once

#include "member/datadir/data_dir.h"
#include "store/backend/backend.h"

namespace mainstay::server {

// `store` is the directory's. ResourceExhausted, before anything has changed, if the disk lacks the
// room; otherwise the errors of store/mvcc/upgrade.h.
Status UpgradeFormat(FileSystem& files, const DataDir& dir, backend::Backend& store);

}  // namespace mainstay::server
