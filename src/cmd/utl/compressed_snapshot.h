// Extracts a snapshot from a gzip, zstd or zip file, such as those that k3s, RKE2 and RKE write.
//
// Threads     The functions block the calling thread and share no state.
// Limits      Extraction uses a few MiB of memory, and up to 128 MiB for the window of a zstd file.
//             To stop decompression bombs, the output is
//             limited to twice the size that the snapshot's bbolt header declares, plus 64 MiB.
//             Extraction also fails before it would fill the disk.
#pragma once

#include <string>

#include "base/common/status.h"

namespace mainstay::cmd {

// Returns true if the file has the magic number of a well-known compression or archive format.
bool IsCompressedSnapshot(const std::string& path);

// Extracts the snapshot from the compressed file `path` into the new file `output`. A zip file
// must contain exactly one snapshot, but may contain other files too. A format other than gzip,
// zstd and zip results in InvalidArgument.
//
// Returns DataLoss if the file is damaged or truncated, InvalidArgument if it contains no snapshot
// or several, and ResourceExhausted if the output is too large or the disk is too full. After an
// error, the caller must remove `output`.
Status UnpackSnapshot(const std::string& path, const std::string& output);

}  // namespace mainstay::cmd
