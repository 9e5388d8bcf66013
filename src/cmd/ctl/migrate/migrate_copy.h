// ClusterCopy copies the key-value history, users and leases of the source cluster to the new
// cluster for `mainstayctl migrate`. It sends the data in requests called steps
// (migrationpb::StepRequest). Each attempt at the migration (a session) uses a new ClusterCopy.
// migrate_command.cc describes the whole procedure.
//
// Invariants  I1 At most one step is in flight, and no step is retried. After an error, the caller
//                discards this object, and the next session continues from the state that the new
//                cluster reports.
// Threads     The classes in this file are not thread-safe.
// Errors      Aborted means that a new session may succeed. Errors from the clients of both
//             clusters are passed on.
// Limits      ClusterCopy keeps in memory one step, about 64 MiB of watch responses, and the ID and
//             one key of every lease. In two cases it also loads all keys, without their values:
//             when it verifies data that an earlier `migrate` command has copied, and when the
//             source has compacted revisions that were not copied yet.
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
#include "cmd/ctl/migrate/migrate_source.h"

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
  MonoTime next_{};     // Earliest time of the next progress update.
  bool drawn_ = false;  // True while a progress line is on the terminal.
};

// A fingerprint of a snapshot's content, used to verify that the new cluster's data equals the
// source cluster's. HashKV is too weak for this, because it is a CRC. An attacker who reaches the
// new cluster before it has authentication could add keys that leave the CRC unchanged.
struct SnapshotContent {
  // SHA-256 of the compaction revision and of all key versions that the compaction keeps.
  std::string history;
  std::string users;                      // SHA-256 of all users and roles.
  std::map<int64_t, int64_t> lease_ttls;  // Granted TTL in seconds, by lease ID.
  friend bool operator==(const SnapshotContent&, const SnapshotContent&) = default;
};
// Downloads a snapshot to a temporary file in `spool_dir`, and returns the snapshot's fingerprint.
// `member` must contain exactly one endpoint, the server to download from. `source` is used only to
// estimate the snapshot's size for the timeout.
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
    // The options for connecting to the same member as `target`, and to no other endpoint.
    client::Options target_options;
    // A random secret that is sent with every migration request. It lets the new cluster reject
    // migration requests from other clients.
    std::string session_key;
  };
  ClusterCopy(Params params, migrationpb::State state)
      : p_(std::move(params)), state_(std::move(state)) {}

  // Returns the migration state that the new cluster reported in its latest response.
  const migrationpb::State& state() const { return state_; }
  // Starts the copy by opening a watch on the source cluster. Also copies a snapshot of the source,
  // unless the watch can supply all changes that the new cluster lacks.
  //
  // The new cluster may already contain keys, for example from an interrupted run. Pass true for
  // `trusted` if this process has written or verified all of them. Otherwise the method always
  // copies a snapshot, and returns DataLoss if the existing keys did not come from the source.
  Status Start(bool trusted);
  // Copies the watch events that have arrived from the source cluster into the new cluster. If no
  // event has arrived, waits up to `wait` for the first one.
  Status CopyEvents(std::chrono::nanoseconds wait);
  // Sends the source's watch events to the new cluster until the new cluster has reached at least
  // `revision`. Returns Aborted if the source stops delivering events before that.
  Status CatchUpTo(int64_t revision);
  // Like CatchUpTo(), for the source's current revision.
  Status CatchUp();
  // Compacts the new cluster at `revision`, which the copy must already have reached.
  Status CompactAt(int64_t revision);
  // Brings the new cluster's keys, leases and compaction revision up to date with the source.
  // Returns Aborted if the source's users or roles have changed. They can only be copied from a
  // snapshot, so the caller must start a new attempt.
  Status SyncAll();
  // Returns the number of leases whose copied TTL may be outdated after the last SyncAll(). If a
  // lease without keys is revoked and granted again, no watch event shows it. SyncAll() rereads
  // such leases at the end of the migration, but may run out of time.
  size_t leases_unchecked() const { return leases_unchecked_; }

 private:
  Status Send(migrationpb::StepRequest::Action action, migrationpb::StepRequest step);
  // Adds `change`, a put or delete from the source cluster, to the batch for the new cluster. If
  // the batch is already full, sends it first.
  Status Append(migrationpb::Change change);
  // Sends the batched changes to the new cluster. `whole` tells the new cluster that it then equals
  // the source at the batch's last revision. Only such a copy can be resumed without a snapshot, or
  // opened to clients.
  Status Flush(bool whole);
  Status CopySnapshot(const File& file, int64_t head);
  Status CopySnapshotAndVerify(int64_t head, bool verify);
  // Deletes every key from the new cluster except the keys in the set `live`. The deletions are
  // recorded at `revision`.
  Status DeleteAllBut(const std::set<std::string>& live, int64_t revision);
  Status AppendEvents(client::WatchResult& result);
  StatusOr<int64_t> ReadLeaseTtl(int64_t id);
  Status SyncLeases();

  Params p_;
  migrationpb::State state_;
  std::unique_ptr<client::Watch> watch_;
  bool following_ = false;          // True once changes come from the watch, not from the snapshot.
  migrationpb::StepRequest batch_;  // Changes that have not been sent yet.
  size_t batch_bytes_ = 0;
  // Says whether the copied TTL of a lease is still known to be correct. A lease can be revoked and
  // granted again with the same ID and a different TTL. No watch event reports this directly, but
  // the revocation deletes the lease's keys. So we look for events on one key of each lease, called
  // the lease's witness.
  //   kNone:      The TTL must be read again.
  //   kWitness:   The witness key has had no event, so the copied TTL is still correct.
  //   kHasNoKeys: The lease has no keys, so a change of its TTL cannot be detected.
  enum class LeaseProof : uint8_t { kNone, kWitness, kHasNoKeys };
  std::map<int64_t, LeaseProof> leases_;  // The leases in the new cluster, by ID.
  // Maps one key of each lease to the lease's ID. Revoking a lease deletes its keys. So a watch
  // event for this key means that the lease may have been revoked, and its TTL must be read again.
  std::map<std::string, int64_t> witnesses_;
  size_t leases_unchecked_ = 0;
};

}  // namespace mainstay::cli
