// Writes a full backup. The snapshot is uploaded, read back as a restore would read it, and
// verified by comparing its HashKV with the store's.
//
// Invariants  I1 The manifest is written only after the verification has succeeded.
//             I2 The read view is released before the target is contacted, so a slow target never
//                delays a compaction. The store's files cannot be deleted until the upload ends.
// Threads     The work runs on the caller's thread, which pauses when other threads need its core.
// Errors      A failed verification gives DataLoss. Errors of Archive are passed on.
// Limits      A running backup needs memory for six frames and one upload part. It also needs eight
//             bytes for each key that has changed since the last compaction.
#pragma once

#include "backup/environment.h"
#include "backup/format/archive.h"
#include "member/datadir/pinned_state.h"

namespace mainstay::backup {

// Writes and verifies a full backup of `state`. The caller sets the label, fingerprint, member,
// version, keys, auth_enabled and lineage of `manifest`, and this function fills in the rest.
// `hash_control` cancels the hashing of the store, which runs on a second thread. `control` cancels
// all other steps.
Status WriteBackup(const Environment& env,
                   Archive& archive,
                   member::PinnedState state,
                   const WorkControl& control,
                   const WorkControl& hash_control,
                   Manifest* manifest);

// Deletes the snapshots and unfinished uploads that interrupted backups left on the backup target.
// `attempted` is the label of this member's last failed backup. If the target's policy forbids
// removing unfinished uploads, logs that once per process and succeeds. Immutable objects are left
// for a later call, without an error. `holds_lease` is checked between listing and deleting a snapshot,
// because a new holder of the backup lease may have written it.
// REQUIRES: This member is the one that writes backups (it holds the backup lease). Otherwise the
// call could abort another member's running upload.
Status RemoveLeftovers(Archive& archive, const Label& attempted, const WorkControl& holds_lease);

}  // namespace mainstay::backup
