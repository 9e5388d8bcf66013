// Lets a tool on a member's host read the backups with that member's settings, without any secret
// or path crossing the network.
//
// The member keeps a SettingsNote open. That is an anonymous file with a random number, the backup
// URL, and the paths of the key and the credentials. Admin.BackupStatus reports only its digest. The
// tool looks in /proc for the process that has a file with this digest.
//
// Invariants  I1 Only root and the member's user can read the note. A process that holds it counts
//                only if all its user and group IDs are those of the note's creator.
//             I2 The key, the credentials and the backup files are opened with the member's user,
//                groups, capabilities and root directory. A member cannot name a file that it could
//                not read itself.
// Threads     All const methods are thread-safe.
// Sources     Decision D165.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "backup/settings.h"
#include "base/common/status.h"
#include "objstore/target.h"

namespace mainstay::backup {

class FrameCodec;

class SettingsNote {
 public:
  // Creates the note if backups are on. If the kernel refuses, logs a warning instead.
  explicit SettingsNote(const Settings& settings);
  SettingsNote(const SettingsNote&) = delete;
  SettingsNote& operator=(const SettingsNote&) = delete;
  ~SettingsNote();

  // Returns the note's SHA-256 in hex, or "" if there is no note.
  const std::string& digest() const { return digest_; }

 private:
  int fd_ = -1;
  std::string digest_;
};

// A member that runs on this host.
class MemberProcess {
 public:
  // Returns the process whose note has one of `digests`, or null if this user can see none.
  static std::unique_ptr<MemberProcess> Find(const std::vector<std::string>& digests);
  virtual ~MemberProcess() = default;

  // Returns the member's --backup-to.
  virtual const std::string& url() const = 0;
  // Loads the member's key file. Fails as FrameCodec::Load() does.
  virtual StatusOr<FrameCodec> LoadCodec() = 0;
  // Opens the member's target with the member's credentials and environment variables. The target
  // must not outlive this object. Fails as objstore::OpenTarget() does.
  virtual StatusOr<std::unique_ptr<objstore::Target>> OpenTarget() = 0;
};

}  // namespace mainstay::backup
