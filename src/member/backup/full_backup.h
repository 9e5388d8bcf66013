// Writes one backup, reads it back as a restore would, and compares its HashKV with the store's.
//
// Invariants  I1 the manifest is written only after the comparison has succeeded.
//             I2 the read view is released before the target is contacted, so the target never
//                delays a compaction. The store's files are released when the upload ends.
// Threads     The caller's. It sleeps when other threads want its core.
// Errors      DataLoss if the comparison fails; those of Archive.
// Limits      Memory: six frames, one part of an upload, and a word for each key that has changed
//             since the last compaction.
#pragma once

#include "member/backup/archive.h"
#include "member/datadir/pinned_state.h"

namespace mainstay::backup {

// `manifest` comes with its label, fingerprint, member, version and keys, and gets the rest.
// `hash_control` cancels the hash of the store, which runs on a second thread. `control` cancels
// all other steps.
Status WriteBackup(Archive& archive,
                   server::PinnedState state,
                   const WorkControl& control,
                   const WorkControl& hash_control,
                   Manifest* manifest);

// Removes what interrupted backups have left. `attempted` is this member's last attempt.
// REQUIRES: this member is on duty.
Status RemoveLeftovers(Archive& archive, const Label& attempted);

}  // namespace mainstay::backup
