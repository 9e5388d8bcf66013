// Formats 1 and 2 kept the records in rows, in the order of their keys. This moves them to the
// backend's records, once (docs/on-disk-format.md).
#pragma once

#include "base/common/status.h"
#include "store/backend/backend.h"

namespace mainstay::mvcc {

// The room that an upgrade will take; 0 if none is due, or it has begun.
StatusOr<uint64_t> UpgradeBytes(const backend::Backend& backend);
// Does nothing to a store that has no such rows, and goes on where an interrupted call stopped.
// Errors: DataLoss; those of the backend.
// REQUIRES: there is no other writer.
Status UpgradeRecords(backend::Backend& backend);

}  // namespace mainstay::mvcc
