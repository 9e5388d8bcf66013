// ClusterCopy copies the key-value history, users and leases of the source cluster to the new
// cluster, during one session of `mainstayctl migrate`. It sends the data as steps
// (migrationpb::StepRequest). migrate_command.cc explains sessions and the handover.
//
// Invariants  I1 At most one step is in flight, and no step is retried. After an error, the caller
//                discards this object, and the next session continues from the state that the new
//                cluster reports.
// Threads     The classes in this file are not thread-safe.
// Errors      Aborted means that a new session may succeed. Errors from the clients of both
//             clusters are passed on.
// Limits      Memory holds one step, up to 64 MiB of buffered watch responses plus one more
//             response, and the ID and one key of every lease. It also holds all keys, without
//             values, when continuing an earlier run's copy or when the source has compacted past
//             the copy.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "client/migration_client.h"
#include "cmd/ctl/migrate_source.h"

namespace mainstay::cli {

// Prints the status of the migration.
class MigrationDisplay {
 public:
  // Shows a progress line on stderr. On a terminal the line is updated in place. Otherwise at most
  // one line is printed every five seconds.
  void Progress(std::string_view text);
  // Erases the progress line and prints `text` as a permanent line on stdout.
  void PrintLine(std::string_view text);
  // Erases the progress line from the terminal.
  void Clear();

 private:
  MonoTime next_{};  // Earliest time of the next progress update.
  bool drawn_ = false;  // True while a progress line is on the terminal.
};

// A fingerprint of a snapshot's content, used to verify that a copy equals its source. HashKV
// cannot prove that, because it is a CRC: a malicious client could add keys that leave it
// unchanged.
struct SnapshotContent {
  std::string history;  // SHA-256 of the compacted revision and of all readable key versions.
  std::string users;  // SHA-256 of all users and roles.
  std::map<int64_t, int64_t> lease_ttls;  // Granted TTL in seconds, by lease ID.
  friend bool operator==(const SnapshotContent&, const SnapshotContent&) = default;
};
// Downloads a snapshot from the single endpoint in `member` to a temporary file in `spool_dir`, and
// returns its fingerprint. `source` only supplies the expected size, for the timeout.
StatusOr<SnapshotContent> FetchContent(MigrationSource& source,
                                       const client::Options& member,
                                       const CallBudget& budget,
                                       const std::string& spool_dir);

// Copies the source to the new cluster. Call Start() before any other method.
class ClusterCopy {
 public:
  struct Params {
    MigrationSource& source;
    client::MigrationClient& target;  // Client for one member of the new cluster.
    const CallBudget& budget;
    MigrationDisplay& display;
    std::string spool_dir;
    client::Options target_options;  // Connection options with the endpoint of `target` only.
    std::string session_key;  // Secret that identifies this run of the command in each step.
  };
  ClusterCopy(Params params, migrationpb::State state)
      : p_(std::move(params)), state_(std::move(state)) {}

  // Returns the new cluster's migration state after the latest step.
  const migrationpb::State& state() const { return state_; }
  // Starts watching the source, and copies a snapshot of it if needed. `trusted` means that this
  // run of the command has written or verified all data in the new cluster, so the watch can
  // usually resume without a snapshot. If `trusted` is false, the method copies a snapshot,
  // replaces the users, and returns DataLoss if the keys already in the new cluster differ from the
  // source's.
  Status Start(bool trusted);
  // Copies the events that the watch has received. Waits up to `wait` if there are none yet.
  Status CopyEvents(std::chrono::nanoseconds wait);
  // Copies events until the new cluster has reached at least `revision`. Returns Aborted if the
  // watch stalls.
  Status CatchUpTo(int64_t revision);
  // Like CatchUpTo(), for the source's current revision.
  Status CatchUp();
  // Compacts the new cluster at `revision`, which the copy must already have reached.
  Status CompactAt(int64_t revision);
  // Brings the new cluster's keys, leases and compacted revision up to date. Returns Aborted if
  // users or roles have changed on the source. During the handover, it also rereads the TTLs of
  // leases without keys, as far as the time budget allows.
  Status SyncAll();
  // Returns the number of leases without keys whose TTL the last SyncAll() did not reread.
  size_t leases_unchecked() const { return leases_unchecked_; }

 private:
  Status Send(migrationpb::StepRequest::Action action, migrationpb::StepRequest step);
  // Adds `change` to the batch, after sending the batch if it is full.
  Status Append(migrationpb::Change change);
  // Sends the batch. `whole` means that the new cluster then holds a complete revision of the
  // source.
  Status Flush(bool whole);
  Status CopySnapshot(const File& file, int64_t head);
  Status CopySnapshotAndVerify(int64_t head, bool verify);
  // Deletes, at `revision`, every key in the new cluster that is not in `live`.
  Status DeleteAllBut(const std::set<std::string>& live, int64_t revision);
  Status AppendEvents(client::WatchResult& result);
  StatusOr<int64_t> ReadLeaseTtl(int64_t id);
  Status SyncLeases();

  Params p_;
  migrationpb::State state_;
  std::unique_ptr<client::Watch> watch_;
  bool following_ = false;  // True once changes come from the watch, not from the snapshot.
  migrationpb::StepRequest batch_;  // Changes that have not been sent yet.
  size_t batch_bytes_ = 0;
  // Records why a lease's copied TTL is believed to be current. A lease can be revoked and granted
  // again with the same ID and a different TTL, and no watch event reports that. But a revocation
  // deletes the lease's keys, so we track one of those keys, the witness. While the witness has no
  // event, the TTL is current (kWitness). A lease without keys has no witness (kHasNoKeys). kNone
  // means that the TTL must be read again.
  enum class LeaseProof : uint8_t { kNone, kWitness, kHasNoKeys };
  std::map<int64_t, LeaseProof> leases_;  // The leases in the new cluster, by ID.
  std::map<std::string, int64_t> witnesses_;  // Maps each witness key to its lease ID.
  size_t leases_unchecked_ = 0;
};

}  // namespace mainstay::cli
