#include "member/datadir/etcd_guard.h"

#include "member/datadir/data_dir.h"

namespace mainstay::member {

Status KeepEtcdOut(FileSystem& files, const std::string& member_dir) {
  const std::string path = member_dir + kSnapDir;
  if (files.Exists(path)) {
    return files.List(path).ok()
               ? FailedPrecondition(
                     path + " is a directory: etcd was started here by mistake; move it away")
               : absl::OkStatus();
  }
  return WriteFileAtomically(files, path,
                             "This data directory belongs to Mainstay. Do not remove this file:\n"
                             "it keeps etcd from starting here with old data or none.\n"
                             "To return to etcd, see `mainstayutl export --help`.\n");
}

}  // namespace mainstay::member
