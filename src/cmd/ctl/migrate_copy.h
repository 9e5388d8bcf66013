// ClusterCopy: brings the history, users and leases of the source to the new cluster, within one
// session of `mainstayctl migrate`.
//
// Invariants  I1 one step is under way at a time, and none is repeated. After an error this object
//                is dropped, and the next session goes on from the state that the new cluster has.
// Threads     One.
// Errors      Aborted if a new session can mend it; otherwise those of the two clients.
// Limits      Memory: one step, 64 MiB and an answer of the watch, and all lease ids with a key
//             each. To continue a copy that an earlier run began, or after the source has compacted
//             past the copy, also all keys without their values.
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

// Shows how the migration stands: in place on a terminal, otherwise as a line now and then.
class MigrationDisplay {
 public:
  void Progress(std::string_view text);
  // Prints a line that stays.
  void PrintLine(std::string_view text);
  void Clear();

 private:
  MonoTime next_{};
  bool drawn_ = false;
};

// What a snapshot holds, in a form that is equal for a source and its faithful copy. HashKV cannot
// prove that: it is a CRC, so a client can add keys that leave it unchanged.
struct SnapshotContent {
  std::string history;  // SHA-256 of the compacted revision and of all keys that can be read
  std::string users;    // SHA-256 of all users and roles
  std::map<int64_t, int64_t> lease_ttls;  // in seconds, by lease ID
  friend bool operator==(const SnapshotContent&, const SnapshotContent&) = default;
};
// Fetches a snapshot from the one endpoint of `member` and returns its content. The snapshot is
// kept in `spool_dir` meanwhile.
StatusOr<SnapshotContent> FetchContent(MigrationSource& source,
                                       const client::Options& member,
                                       const CallBudget& budget,
                                       const std::string& spool_dir);

class ClusterCopy {
 public:
  struct Params {
    MigrationSource& source;
    client::MigrationClient& target;
    const CallBudget& budget;
    MigrationDisplay& display;
    std::string spool_dir;
    client::Options target_options;  // with the one endpoint of `target`
    std::string session_key;
  };
  ClusterCopy(Params params, migrationpb::State state)
      : p_(std::move(params)), state_(std::move(state)) {}

  const migrationpb::State& state() const { return state_; }
  // Begins to follow the source. `trusted` says that this run of the command has written or verified
  // all that the new cluster holds; a watch may then be enough. Otherwise it copies a snapshot,
  // replaces the users, and returns DataLoss if the keys that were there differ from the source's.
  Status Start(bool trusted);
  // Copies the changes that have arrived; waits at most `wait` for the first.
  Status CopyEvents(std::chrono::nanoseconds wait);
  // Copies up to `revision` at least, or up to what the source has now.
  Status CatchUpTo(int64_t revision);
  Status CatchUp();
  // REQUIRES: the copy has reached `revision`.
  Status CompactAt(int64_t revision);
  // Catches up with keys, leases and compactions. Aborted if users or roles have changed.
  // Once the source is closed it also asks again for the leases without keys, as far as time allows.
  Status SyncAll();
  // How many of those the last SyncAll() had no time for.
  size_t leases_unchecked() const { return leases_unchecked_; }

 private:
  Status Send(migrationpb::StepRequest::Action action, migrationpb::StepRequest step);
  Status Append(migrationpb::Change change);
  Status Flush(bool whole);
  Status CopySnapshot(const File& file, int64_t head);
  Status CopySnapshotAndVerify(int64_t head, bool verify);
  Status DeleteAllBut(const std::set<std::string>& live, int64_t revision);
  Status AppendEvents(client::WatchResult& result);
  StatusOr<int64_t> ReadLeaseTtl(int64_t id);
  Status SyncLeases();

  Params p_;
  migrationpb::State state_;
  std::unique_ptr<client::Watch> watch_;
  bool following_ = false;
  migrationpb::StepRequest batch_;
  size_t batch_bytes_ = 0;
  // No event tells that a lease was revoked and granted again with another TTL. But that deletes its
  // keys, so the TTL is current for as long as one of them, its witness, has no event.
  enum class LeaseProof : uint8_t { kNone, kWitness, kHasNoKeys };
  std::map<int64_t, LeaseProof> leases_;  // of the new cluster
  std::map<std::string, int64_t> witnesses_;
  size_t leases_unchecked_ = 0;
};

}  // namespace mainstay::cli
