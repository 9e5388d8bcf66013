// takeover.h has the idea and the invariants.

#include "member/takeover/takeover.h"

#include <chrono>
#include <memory>
#include <vector>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/log.h"
#include "base/common/log_limit.h"
#include "base/env/disk_errors.h"
#include "member/datadir/data_dir.h"
#include "member/datadir/non_key_state.h"
#include "member/takeover/etcd_dir.h"
#include "member/takeover/swap.h"
#include "store/snapshot/bolt_reader.h"
#include "store/snapshot/import.h"

namespace mainstay::takeover {
namespace {

// A takeover of a large database is slow. Progress lines show the operator that it is not stuck.
constexpr std::chrono::seconds kProgressPeriod{1};
// Large enough for the disk's sequential speed. The exact size does not matter.
constexpr size_t kPrefetchChunkBytes = 1 << 20;

class Takeover {
 public:
  Takeover(const member::Options& options, const TakeoverTools& tools, const member::DataDir& dir)
      : options_(options), tools_(tools), files_(tools.files), dir_(dir) {}

  // Returns true if the conversion of etcd's data directory is unfinished but can no longer be
  // undone. That is the case once etcd's snap directory has been renamed. Both directories are
  // tested. `kept_snap_` alone remains after a finished takeover, and `new_member_` alone after a
  // crash before the rename.
  StatusOr<bool> IsCommitted() const {
    MS_ASSIGN_OR_RETURN(const bool converted, CheckExists(files_, new_member_));
    return converted ? CheckExists(files_, kept_snap_) : false;
  }

  // Performs the first half of converting etcd's data directory. Builds Mainstay's store and WAL
  // next to etcd's files, and then renames etcd's snap directory. That rename is the point of no
  // return.
  Status Convert(V2Data v2_data) {
    MS_ASSIGN_OR_RETURN(std::unique_ptr<FileLock> lock, LockOutEtcd());
    MS_RETURN_IF_ERROR(CheckNothingIsKept());
    MS_LOG(kInfo, "taking over the data directory of etcd")
        .Str("data-dir", options_.data_dir)
        .Str("wal-dir", dir_.wal);
    MS_ASSIGN_OR_RETURN(EtcdMember etcd, ReadEtcdDir(files_, dir_, options_, v2_data));
    // The instance number is a random ID of the data directory, which goes into the new WAL and
    // into member.id. Startup can thereby refuse a WAL and a store of different directories, even
    // if their member IDs are equal. etcd's WAL has no such number.
    etcd.log.metadata.instance = tools_.random.Next64();
    if (Status status = MakeAndCommit(etcd, lock); !status.ok()) {
      // Clean up the new files, unless etcd's snap directory has already been renamed. That rename
      // is the last step of MakeAndCommit(), and it can take effect even if it reports an error.
      // After the rename, the new files are needed to finish the takeover.
      if (const Status cleared = files_.Exists(snap_) ? Clear() : Status(); !cleared.ok()) {
        MS_LOG(kWarn, "failed to remove the files of the takeover").Error(Message(cleared));
      }
      return status;
    }
    MS_LOG(kInfo, "converted the data of etcd")
        .Hex("cluster-id", etcd.log.metadata.cluster.value())
        .Hex("local-member-id", etcd.log.metadata.member.value())
        .Str("cluster-version", etcd.cluster.cluster_version)
        .Unsigned("applied-index", etcd.log.snapshot.index.value())
        .Unsigned("entries-only-in-log", etcd.log.entries.size())
        .Unsigned("database-bytes", database_bytes_)
        .Duration("took", tools_.clock.Now() - began_);
    return absl::OkStatus();
  }

  // Performs the second half of converting etcd's data directory. Moves etcd's WAL aside, and moves
  // the files that Convert() built into place. It can be repeated after a crash, because each step
  // checks whether its files have already been moved.
  Status Finish() {
    // etcd's database has moved, so its lock no longer keeps a second Mainstay process out. Two
    // processes that both ran SwapLogs() could move the new WAL aside as an old one.
    MS_ASSIGN_OR_RETURN(const auto lock, files_.Lock(dir_.member + member::kLockFile));
    MS_ASSIGN_OR_RETURN(const bool committed, IsCommitted());
    if (!committed) {
      // The caller saw an unfinished conversion, but no converted files are waiting to be moved
      // into place any more. So another process finished the conversion before this process got the
      // lock.
      return absl::OkStatus();
    }
    // Make the rename durable first. If a power failure undid it after the WALs were swapped,
    // etcd's database would stand beside Mainstay's WAL.
    MS_RETURN_IF_ERROR(files_.SyncDir(dir_.member));
    MS_RETURN_IF_ERROR(CheckWalDir());
    MS_ASSIGN_OR_RETURN(const bool snap_file_waits,
                        CheckExists(files_, new_member_ + member::kSnapDir));
    if (snap_file_waits) {
      // Move the regular file `snap` into member/, where it keeps etcd from starting. First remove
      // any directory of that name. etcd creates such a directory if someone tries to start it
      // after Convert(). Check first that etcd's real database is in `kept_snap_`, or the removal
      // could delete the only copy (I1).
      MS_RETURN_IF_ERROR(CheckHasEtcdDatabase(files_, kept_snap_));
      MS_RETURN_IF_ERROR(files_.RemoveTree(snap_));
      MS_RETURN_IF_ERROR(MoveDurably(files_, member::kSnapDir, new_member_, dir_.member));
    }
    // Move etcd's segments to `kept_log_`, and the segments from `new_log_` into their place.
    MS_RETURN_IF_ERROR(SwapLogs(files_, dir_.wal, kept_log_));
    MS_ASSIGN_OR_RETURN(const std::vector<std::string> names, files_.List(new_member_));
    for (const std::string& name : names) {
      MS_RETURN_IF_ERROR(MoveDurably(files_, "/" + name, new_member_, dir_.member));
    }
    // The next step deletes the directory with its content, so make sure that nothing is left in
    // it.
    MS_ASSIGN_OR_RETURN(const std::vector<std::string> unmoved, files_.List(new_member_));
    if (!unmoved.empty()) {
      return FailedPrecondition(new_member_ + " still holds " + unmoved.front());
    }
    MS_RETURN_IF_ERROR(files_.RemoveTree(new_member_));
    MS_RETURN_IF_ERROR(files_.SyncDir(dir_.member));
    MS_LOG(kInfo, "took over the data directory of etcd; its files are kept and no longer used")
        .Str("kept-database", kept_snap_)
        .Str("kept-log", kept_log_);
    return absl::OkStatus();
  }

 private:
  // Locks etcd's database, and fails at once if etcd is running. Waiting for the lock would be
  // dangerous. This process would get the lock whenever etcd next restarts, and would convert the
  // directory when nobody expects it.
  StatusOr<std::unique_ptr<FileLock>> LockOutEtcd() {
    const std::string database = snap_ + kEtcdDatabase;
    // Check that the file exists, because Lock() would create it.
    if (const Status found = files_.Open(database, OpenMode::kRead).status(); !found.ok()) {
      return absl::IsNotFound(found)
                 ? DataLoss("database file (" + database + ") of the backend is missing")
                 : found;
    }
    StatusOr<std::unique_ptr<FileLock>> lock = files_.Lock(database);
    if (absl::IsUnavailable(lock.status())) {
      return InUse(database);
    }
    // Also check the locks on the WAL segments, which a running etcd always holds. The database
    // lock alone does not prove that etcd is stopped, because etcd briefly releases it during
    // defragmentation.
    MS_ASSIGN_OR_RETURN(const auto segments, wal::ListSegments(files_, dir_.wal));
    for (const wal::Segment& segment : segments) {
      const std::string path = dir_.wal + "/" + segment.name;
      MS_ASSIGN_OR_RETURN(const bool locked, tools_.has_record_lock(path));
      if (locked) {
        return InUse(path);
      }
    }
    return lock;
  }

  static Status InUse(const std::string& path) {
    return FailedPrecondition(path + " is locked by another process; stop etcd first");
  }

  // Fails if an earlier takeover has left etcd's files here. They must not be overwritten (I1), and
  // `kept_snap_` would make IsCommitted() true before this conversion is complete.
  Status CheckNothingIsKept() {
    MS_ASSIGN_OR_RETURN(const auto segments, wal::ListSegments(files_, kept_log_));
    MS_ASSIGN_OR_RETURN(const bool database_is_kept, CheckExists(files_, kept_snap_));
    if (!segments.empty() || database_is_kept) {
      return FailedPrecondition((segments.empty() ? kept_snap_ : kept_log_) +
                                " is left from an earlier takeover; move it away");
    }
    return absl::OkStatus();
  }

  // Removes the files that a failed or interrupted Convert() left behind. This includes
  // `kept_log_`, the directory in which a finished conversion preserves etcd's WAL segments. Fails
  // if that directory holds segments, or if the conversion has passed the point of no return.
  Status Clear() {
    MS_RETURN_IF_ERROR(CheckNothingIsKept());
    for (const std::string& path : {fence_, kept_log_, new_log_, new_member_}) {
      MS_RETURN_IF_ERROR(files_.RemoveTree(path));
    }
    MS_RETURN_IF_ERROR(files_.SyncDir(dir_.wal));
    return files_.SyncDir(dir_.member);
  }

  // Builds the new WAL and store, and then renames etcd's snap directory, which makes the takeover
  // irreversible. Every step that needs disk space comes before that rename, so a full disk cannot
  // leave the takeover stuck halfway.
  Status MakeAndCommit(const EtcdMember& etcd, std::unique_ptr<FileLock>& lock) {
    // The files of an interrupted attempt may be out of date (I2).
    MS_RETURN_IF_ERROR(Clear());
    MS_RETURN_IF_ERROR(files_.MakeDirs(new_member_));
    MS_RETURN_IF_ERROR(wal::Writer::Rebuild(
        files_, new_log_, etcd.log,
        {.segment_bytes = options_.wal_segment_bytes, .marks_dir = new_member_}));
    if (const Status made = MakeStore(etcd); !made.ok()) {
      return Annotate(absl::StatusCode::kFailedPrecondition, made,
                      fmt::format("converting {}: ", etcd.database));
    }
    // member.id names the member and the instance number. The copy in the store lets startup detect
    // a store that belongs to another directory.
    MS_RETURN_IF_ERROR(member::WriteMemberId(files_, new_store_, etcd.log.metadata));
    MS_RETURN_IF_ERROR(member::WriteMemberId(files_, new_member_, etcd.log.metadata));
    // Create the regular file `snap`, which Finish() puts where etcd needs its directory. The syncs
    // below make the new files and the fence durable before the rename. A power failure could
    // otherwise keep the rename and lose them (I3, I4).
    MS_RETURN_IF_ERROR(member::KeepEtcdOut(files_, new_member_));
    MS_RETURN_IF_ERROR(files_.SyncDir(dir_.member));
    MS_RETURN_IF_ERROR(files_.MakeDirs(kept_log_));
    MS_RETURN_IF_ERROR(files_.MakeDirs(fence_));
    MS_RETURN_IF_ERROR(files_.SyncDir(dir_.wal));
    // Read the new WAL and member.id back. After the rename, Finish() cannot do without them.
    MS_RETURN_IF_ERROR(CheckWalDir());
    // SMB shares refuse the rename while the locked database is open. RenameLockedDir() then
    // releases the lock, and the fence still keeps etcd from starting.
    return RenameLockedDir(files_, snap_, kept_snap_, lock);
  }

  Status MakeStore(const EtcdMember& etcd) {
    MS_RETURN_IF_ERROR(Prefetch(etcd.database));
    MS_ASSIGN_OR_RETURN(const auto backend, tools_.open_backend(new_store_));
    const raft::SnapshotMeta& at = etcd.log.snapshot;
    snapshot::ImportOptions import;
    import.position = {at.index, at.term};
    // Only a snapshot file ends in a SHA-256 digest. etcd's live database has none.
    import.digest = snapshot::DigestCheck::kSkip;
    // Replace the database's Raft configuration, which still describes the old cluster after
    // `etcdutl snapshot restore`.
    import.entries = {{std::string(member::kMetaBucket), std::string(member::kConfStateKey),
                       member::ConfStateToJson(at.conf_state)}};
    import.progress = [this](uint64_t bytes) { Report("converting the database of etcd", bytes); };
    MS_ASSIGN_OR_RETURN(const snapshot::Imported imported,
                        snapshot::ImportSnapshotFile(files_, etcd.database, *backend, import));
    // A database with keys but no applied index does not say which entries it includes. The member
    // would apply the whole WAL on top of those keys, and diverge from the others.
    if (at.index == Index(0) && imported.records > 0) {
      return DataLoss("it holds keys but has no consistent index");
    }
    // The member list in the database of etcd 3.5 is unreliable, so use the one from ReadEtcdDir().
    MS_RETURN_IF_ERROR(member::ReplaceMembers(*backend, etcd.cluster));
    MS_LOG(kInfo, "checking the converted database")
        .Unsigned("records", imported.records)
        .Num("revision", imported.revision);
    MS_RETURN_IF_ERROR(TryStore(*backend));
    // etcd's files are moved aside next, so the converted copy must be durable.
    MS_CHECK_EQ(backend->flushed_applied_index(), at.index);
    return absl::OkStatus();
  }

  // Reads the database file sequentially to load it into the page cache, as etcd does at startup.
  // This speeds up the import that follows, which walks the B+tree and would otherwise read
  // scattered pages from the disk.
  Status Prefetch(const std::string& path) {
    MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, files_.Open(path, OpenMode::kRead));
    MS_ASSIGN_OR_RETURN(const snapshot::BoltReader reader, snapshot::BoltReader::Open(*file));
    database_bytes_ = reader.database_bytes();
    std::string chunk;
    for (uint64_t at = 0; at < database_bytes_; at += kPrefetchChunkBytes) {
      MS_RETURN_IF_ERROR(file->ReadAt(at, kPrefetchChunkBytes, &chunk));
      Report("reading the database of etcd", at);
    }
    return absl::OkStatus();
  }

  // Test-loads the converted store in the same way as startup does. This detects invalid data while
  // etcd's directory is still unchanged.
  Status TryStore(backend::Backend& backend) {
    MetricRegistry unused;
    MS_ASSIGN_OR_RETURN(
        const auto store,
        mvcc::Store::Open(
            backend, {.index_checkpoint = {&files_, new_store_ + member::kIndexCheckpointFile}}));
    MS_RETURN_IF_ERROR(member::LoadUsers(backend).status());
    MS_RETURN_IF_ERROR(member::LoadLessor(backend, options_, unused).status());
    MS_RETURN_IF_ERROR(member::LoadAlarmKeys(backend).status());
    // Save the key index that was just built, so that the member's startup does not have to scan
    // the store again.
    return store->WriteIndexCheckpoint();
  }

  void Report(std::string_view step, uint64_t bytes) {
    // A takeover that ends within the first period needs no progress line.
    if (const MonoTime now = tools_.clock.Now();
        now - began_ >= kProgressPeriod && progress_lines_.Allow(now)) {
      MS_LOG(kInfo, step)
          .Unsigned("done-bytes", bytes)
          .Unsigned("database-bytes", database_bytes_)
          .Duration("elapsed", now - began_);
    }
  }

  // Checks that the WAL directory is still as Convert() left it. After a crash, a new process
  // finishes the conversion, and two things may have changed in between:
  //   - --wal-dir names a different directory. The WAL's member or cluster ID then differs.
  //   - Someone removed `fence_`, the directory that keeps etcd from starting. etcd may have run
  //     since then.
  Status CheckWalDir() {
    // An interrupted Finish() may already have moved member.id into member/.
    const bool id_is_moved = !files_.Exists(new_member_ + member::kMemberIdFile);
    MS_ASSIGN_OR_RETURN(const auto own,
                        member::ReadMemberId(files_, id_is_moved ? dir_.member : new_member_));
    MS_ASSIGN_OR_RETURN(const wal::Metadata found, IdentityOfNewLog(files_, dir_.wal));
    if (own != found || !files_.Exists(fence_)) {
      return FailedPrecondition(dir_.wal + " is not as the takeover left it; check --wal-dir");
    }
    return absl::OkStatus();
  }

  const member::Options& options_;
  const TakeoverTools& tools_;
  FileSystem& files_;
  const member::DataDir& dir_;
  const std::string snap_ = dir_.member + member::kSnapDir;
  const std::string kept_snap_ = dir_.member + kKeptSnapDir;
  const std::string new_member_ = dir_.member + member::kTakeoverDir;
  const std::string new_store_ = new_member_ + "/store";
  // These three paths are inside the WAL directory and not in member/. The WAL may be on a separate
  // file system, and files cannot be renamed across file systems.
  const std::string new_log_ = dir_.wal + kWaitingLogDir;
  const std::string kept_log_ = dir_.wal + kKeptLogDir;
  const std::string fence_ = dir_.wal + kLogFence;
  const MonoTime began_ = tools_.clock.Now();

  LogLimit progress_lines_{kProgressPeriod};
  uint64_t database_bytes_ = 0;
};

}  // namespace

Status RefuseTakeover(const member::Options& options, const Status& reason) {
  return Annotate(absl::StatusCode::kFailedPrecondition, reason,
                  fmt::format("cannot take over etcd's data directory {}, which stays as it was: ",
                              options.data_dir));
}

Status TakeOverEtcdDir(const member::Options& options, const TakeoverTools& tools, V2Data v2_data) {
  MS_ASSIGN_OR_RETURN(const member::DataDir dir, member::SurveyDataDir(tools.files, options));
  Takeover takeover(options, tools, dir);
  MS_ASSIGN_OR_RETURN(const bool committed, takeover.IsCommitted());
  if (!committed) {
    if (!dir.made_by_etcd) {
      return absl::OkStatus();
    }
    if (const Status converted = takeover.Convert(v2_data); !converted.ok()) {
      return RefuseTakeover(options, converted);
    }
  }
  Status finished = takeover.Finish();
  // Unavailable keeps its code, because it tells the caller to wait for the lock and try again.
  if (finished.ok() || absl::IsUnavailable(finished)) {
    return finished;
  }
  return Annotate(
      absl::StatusCode::kFailedPrecondition, finished,
      fmt::format("the takeover of {} is not finished, and continues at the next startup: ",
                  options.data_dir));
}

}  // namespace mainstay::takeover
