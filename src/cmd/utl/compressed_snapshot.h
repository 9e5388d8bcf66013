// Unpacks snapshots in gzip and zip files, such as those that k3s, RKE2 and RKE write.
//
// Threads  The caller's.
// Limits   Memory: a few MiB. The output may be at most twice the size that the header of the
//          database in it declares, plus 64 MiB, and never takes the last free space of the disk.
// Sources  RFC 1952; PKWARE's APPNOTE.TXT, sections 4.3 and 4.5.3.
#pragma once

#include <string>

#include "base/common/status.h"

namespace mainstay::cli {

// Returns true if the file begins as a gzip or zip file does. Its name does not count.
bool IsCompressedSnapshot(const std::string& path);

// Writes the snapshot that the file `path` holds to the new file `output`. A zip file may hold other
// files too, but only one snapshot.
// Errors: DataLoss if the file is damaged or cut short. InvalidArgument if it holds no snapshot or
// several. ResourceExhausted beyond the limits above. The caller removes `output` after an error.
Status UnpackSnapshot(const std::string& path, const std::string& output);

}  // namespace mainstay::cli
