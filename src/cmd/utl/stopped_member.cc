#include "cmd/utl/stopped_member.h"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <functional>
#include <limits>
#include <memory>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "absl/cleanup/cleanup.h"

#include "backup/restore/replay.h"
#include "base/common/crc32c.h"
#include "base/common/log.h"
#include "base/env/file_system.h"
#include "member/datadir/data_dir.h"
#include "member/datadir/lineage_file.h"
#include "member/datadir/live_copy.h"
#include "member/datadir/log_salvage.h"
#include "member/datadir/non_key_state.h"
#include "member/datadir/stored_places.h"
#include "member/takeover/etcd_dir.h"
#include "store/mvcc/store.h"
#include "store/snapshot/import.h"

namespace mainstay::cmd {
namespace {

constexpr size_t kCopyChunkBytes = 1 << 20;

// A writable copy of the member's store, and the WAL entries that have not been applied to it.
struct StoreAndLog {
  std::unique_ptr<backend::Backend> store;
  wal::Contents log;
  bool log_incomplete = false;
  bool is_cut_short = false;  // True for a live copy that lacks the end of its WAL.
  raft::PlaceState places{};
  std::string wal_dir{};
};

std::string EtcdDatabaseIn(const std::string& member_dir) {
  return member_dir + member::kSnapDir + takeover::kEtcdDatabase;
}

Status CopyMemberFile(const std::string& from, const std::string& to) {
  FileSystem& files = PosixFileSystem();
  MS_ASSIGN_OR_RETURN(const auto source, files.Open(from, OpenMode::kRead));
  MS_ASSIGN_OR_RETURN(const auto copy, files.Open(to, OpenMode::kCreate));
  MS_ASSIGN_OR_RETURN(const uint64_t size, source->Size());
  if (const Status space = CheckFreeSpace(files, to, size); !space.ok()) {
    return Annotate(absl::StatusCode::kResourceExhausted, space, "",
                    "; choose another disk with --scratch-dir");
  }
  std::string chunk;
  for (uint64_t offset = 0; offset < size; offset += kCopyChunkBytes) {
    MS_RETURN_IF_ERROR(source->ReadAt(offset, kCopyChunkBytes, &chunk));
    MS_RETURN_IF_ERROR(copy->WriteAt(offset, chunk));
  }
  return absl::OkStatus();
}

// Copies the files in the directory `from` to `to`. If `with_stores` is true, the subdirectories
// whose names start with "store" are copied too. All other subdirectories, such as the WAL
// directory, are created empty, because OpenDataDir() only checks that they exist.
Status CopyMemberFiles(const std::string& from, const std::string& to, bool with_stores) {
  FileSystem& files = PosixFileSystem();
  MS_RETURN_IF_ERROR(files.MakeDirs(to));
  MS_ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(from));
  for (const std::string& name : names) {
    const std::string source = from + "/" + name;
    const std::string copy = to + "/" + name;
    if (!files.Exists(source + "/")) {
      MS_RETURN_IF_ERROR(CopyMemberFile(source, copy));
    } else if (with_stores && name.starts_with("store")) {
      MS_RETURN_IF_ERROR(CopyMemberFiles(source, copy, /*with_stores=*/false));
    } else {
      MS_RETURN_IF_ERROR(files.MakeDirs(copy));
    }
  }
  return absl::OkStatus();
}

// Reads the store and WAL of a Mainstay member. Opening a store modifies it, so the store is first
// copied to `work_dir`.
StatusOr<StoreAndLog> ReadMainstayMember(const std::string& member_dir,
                                         const std::string& wal_dir,
                                         const std::string& work_dir) {
  FileSystem& files = PosixFileSystem();
  MS_RETURN_IF_ERROR(CopyMemberFiles(member_dir, work_dir + "/member", /*with_stores=*/true));
  member::Options copy;
  copy.data_dir = work_dir;
  MS_ASSIGN_OR_RETURN(member::DataDir dir, member::OpenDataDir(files, copy));
  if (!dir.fault.ok()) {
    return Annotate(dir.fault, "", "; use the directory of another member, or a backup");
  }
  StoreAndLog out;
  MS_ASSIGN_OR_RETURN(out.store, backend::OpenRocks(dir.store, {}));
  MS_RETURN_IF_ERROR(mvcc::CheckStoreFormat(*out.store));
  // The WAL was not copied, so read it from the member's own directory. This is safe, because
  // PlanLogSalvage() does not modify the WAL.
  dir.wal = wal_dir;
  MS_ASSIGN_OR_RETURN(member::LogSalvage plan, member::PlanLogSalvage(files, dir, *out.store));
  if (!plan.damage.empty() && member::MayBeLiveCopy(files, member_dir, plan)) {
    member::WarnOfLiveCopy(plan);
    out.is_cut_short = true;
  } else if (!plan.damage.empty()) {
    return DataLoss(plan.damage +
                    "; use the directory of another member, or run `mainstayutl log repair` to "
                    "continue without the lost entries");
  }
  out.log_incomplete = dir.log_incomplete;
  out.log = std::move(plan.kept);
  MS_ASSIGN_OR_RETURN(out.places, member::ReadPlaceState(files, dir, *out.store, out.log));
  return out;
}

// Reads the WAL of an etcd member, and imports its database into a new store in `work_dir`.
StatusOr<StoreAndLog> ReadEtcdMember(const std::string& member_dir,
                                     const std::string& wal_dir,
                                     const std::string& work_dir) {
  FileSystem& files = PosixFileSystem();
  member::DataDir dir;
  dir.member = member_dir;
  dir.wal = wal_dir;
  member::Options options;
  // ReadEtcdDir() normally checks that the WAL belongs to the member called options.name. We do not
  // know the member's name, so pass a name that no member has, which skips the check.
  options.name = "(any member)";
  options.learners_max = std::numeric_limits<int>::max();
  MS_ASSIGN_OR_RETURN(takeover::EtcdMember etcd, takeover::ReadEtcdDir(files, dir, options));
  const raft::SnapshotMeta& at = etcd.log.snapshot;
  snapshot::ImportOptions import;
  import.position = {at.index, at.term};
  import.digest = snapshot::DigestCheck::kSkip;
  import.entries = {{std::string(member::kMetaBucket), std::string(member::kConfStateKey),
                     member::ConfStateToJson(at.conf_state)}};
  StoreAndLog out;
  MS_ASSIGN_OR_RETURN(out.store, backend::OpenRocks(work_dir + "/store", {}));
  MS_RETURN_IF_ERROR(
      snapshot::ImportSnapshotFile(files, etcd.database, *out.store, import).status());
  MS_RETURN_IF_ERROR(member::ReplaceMembers(*out.store, etcd.cluster));
  out.log = std::move(etcd.log);
  return out;
}

Status ReplayAndExport(StoreAndLog member, const std::string& output) {
  if (member.log_incomplete) {
    MS_LOG(kWarn, "this member has lost entries of its WAL, so acknowledged writes may be missing");
  }
  MS_ASSIGN_OR_RETURN(const auto replay,
                      backup::Replay::Open(backup::SystemEnvironment(), std::move(member.store)));
  const std::vector<raft::Entry>& entries = member.log.entries;
  MS_RETURN_IF_ERROR(
      member.log.ForEachEntry([&](const raft::Entry& entry) { return replay->Apply(entry); }));
  MS_LOG(kInfo, "read the member's store and replayed its WAL")
      .Num("revision", replay->revision())
      .Unsigned("last-index", replay->applied().value())
      .Unsigned("last-term",
                (entries.empty() ? member.log.snapshot.term : entries.back().term).value())
      .Unsigned("commit-index", member.log.hard_state.commit.value())
      .Unsigned("replayed-entries", entries.size());
  return replay->Export(output);
}

std::string LockPathOf(const MemberDirectory& member) {
  return member.of_etcd ? EtcdDatabaseIn(member.path) : member.path + member::kLockFile;
}

}  // namespace

std::optional<MemberDirectory> FindMemberDirectory(const std::string& path) {
  FileSystem& files = PosixFileSystem();
  // If absolute() fails, it returns an empty path, which matches no member directory.
  std::error_code unused;
  std::string base = std::filesystem::absolute(path, unused).string();
  // If the path ends in /snap/db or /snap, strip that suffix to get the member directory. etcd
  // runbooks use these paths, so they are accepted even for a Mainstay member, which has no snap/db
  // file.
  for (const std::string_view suffix : {"/", "/db", "/snap"}) {
    if (base.ends_with(suffix) && (suffix != "/db" || base.ends_with("/snap/db"))) {
      base.resize(base.size() - suffix.size());
    }
  }
  for (const std::string& dir : {path + "/member", base}) {
    if (files.Exists(dir + member::kMemberIdFile) && files.Exists(dir + member::kLockFile)) {
      return MemberDirectory{dir, /*of_etcd=*/false};
    }
    if (files.Exists(EtcdDatabaseIn(dir))) {
      return MemberDirectory{dir, /*of_etcd=*/true};
    }
    if (files.Exists(dir + "/store/") || files.Exists(dir + "/store.current")) {
      return MemberDirectory{dir, /*of_etcd=*/false};
    }
  }
  return std::nullopt;
}

bool IsRunning(const MemberDirectory& member) {
  const int lock = ::open(LockPathOf(member).c_str(), O_RDONLY | O_CLOEXEC);
  if (lock < 0) {
    return false;
  }
  const bool held = ::flock(lock, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
  ::close(lock);
  return held;
}

namespace {

// Copies the member's store into the new directory `work_dir`, and passes the copy and the WAL to
// `use`.
Status WithStoppedMember(const MemberDirectory& member,
                         const std::string& given_wal_dir,
                         const std::string& work_dir,
                         const std::function<Status(StoreAndLog)>& use) {
  FileSystem& files = PosixFileSystem();
  // Take a shared lock, which needs no write access and prevents the member from starting while we
  // read. A copied directory may lack the lock file, but then no member is running in it.
  const std::string lock_path = LockPathOf(member);
  const int lock = ::open(lock_path.c_str(), O_RDONLY | O_CLOEXEC);
  if (lock < 0 && errno != ENOENT) {
    return ErrnoStatus("open " + lock_path, errno);
  }
  const auto unlock = absl::MakeCleanup([lock] {
    if (lock >= 0) {
      ::close(lock);
    }
  });
  if (lock >= 0 && ::flock(lock, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
    return Unavailable(lock_path +
                       " is held by another process; stop the member, or use `snapshot save`");
  }
  const std::string wal_dir = given_wal_dir.empty() ? member.path + "/wal" : given_wal_dir;
  const auto segments = wal::ListSegments(files, wal_dir);
  if (segments.ok() ? segments->empty() : absl::IsNotFound(segments.status())) {
    return FailedPrecondition(
        "there is no WAL in " + wal_dir +
        ", and the newest writes may be only there; give the member's --wal-dir as "
        "--source-wal-dir");
  }
  if (files.Exists(work_dir)) {  // The directory is deleted below, so it must be a new one.
    return FailedPrecondition(work_dir + " exists");
  }
  MS_RETURN_IF_ERROR(files.MakeDirs(work_dir));
  MS_ASSIGN_OR_RETURN(StoreAndLog read, member.of_etcd
                                            ? ReadEtcdMember(member.path, wal_dir, work_dir)
                                            : ReadMainstayMember(member.path, wal_dir, work_dir));
  read.wal_dir = wal_dir;
  MS_RETURN_IF_ERROR(use(std::move(read)));
  return files.RemoveTree(work_dir);
}

// Returns the last request that the member's store has applied, or nullopt if the WAL lacks it.
StatusOr<std::optional<member::RequestMark>> LastStoredRequest(const StoreAndLog& read) {
  MS_ASSIGN_OR_RETURN(const std::optional<backend::EntryChecksum> last, read.store->LastEntry());
  if (!last) {
    return std::nullopt;
  }
  MS_ASSIGN_OR_RETURN(const wal::Salvaged log, wal::Salvage(PosixFileSystem(), read.wal_dir,
                                                            Index(last->index.value() - 1), {}));
  std::optional<member::RequestMark> mark;
  MS_RETURN_IF_ERROR(log.ForEachEntry([&](const raft::Entry& entry) {
    if (entry.index == last->index && Crc32c(entry.data.view()) == last->crc) {
      mark = member::MarkOf(entry);
    }
    return absl::OkStatus();
  }));
  return mark;
}

}  // namespace

Status SnapshotStoppedMember(const MemberDirectory& member,
                             const std::string& wal_dir,
                             const std::string& output,
                             bool* lacks_writes) {
  return WithStoppedMember(member, wal_dir, output + ".member", [&](StoreAndLog read) {
    if (lacks_writes != nullptr) {
      *lacks_writes = read.log_incomplete || read.is_cut_short;
    }
    return ReplayAndExport(std::move(read), output);
  });
}

Status RestoreFrom(const std::string& source, member::RestoreOptions options) {
  if (const std::optional<MemberDirectory> directory = FindMemberDirectory(source)) {
    const auto stored = member::ReadLineage(PosixFileSystem(), directory->path);
    if (!stored.ok()) {
      MS_LOG(kWarn, "ignoring an unreadable lineage file").Error(Message(stored.status()));
    } else if (stored->has_value()) {
      options.source = (*stored)->lineage;
    }
  }
  const auto open_store = [](const std::string& dir) { return backend::OpenRocks(dir, {}); };
  return member::RestoreMember(PosixFileSystem(), open_store, options);
}

StatusOr<StoppedMemberState> InspectStoppedMember(const MemberDirectory& member,
                                                  const std::string& wal_dir,
                                                  const std::string& work_dir) {
  StoppedMemberState state;
  const auto inspect = [&state](StoreAndLog read) -> Status {
    const wal::Contents& log = read.log;
    MS_ASSIGN_OR_RETURN(std::optional<member::RequestMark> committed, LastStoredRequest(read));
    std::optional<LoggedRequest> later;
    MS_ASSIGN_OR_RETURN(const auto replay,
                        backup::Replay::Open(backup::SystemEnvironment(), std::move(read.store)));
    state = {.member = log.metadata.member.value(),
             .cluster = log.metadata.cluster.value(),
             .commit_index = std::max(log.hard_state.commit, replay->applied()).value(),
             .last_term = log.snapshot.term.value(),
             .members = *replay->members(),
             .log_incomplete = read.log_incomplete,
             .places = read.places};
    const auto apply = [&](const raft::Entry& entry) -> Status {
      MS_RETURN_IF_ERROR(replay->Apply(entry));
      state.last_term = entry.term.value();
      if (entry.index.value() == state.commit_index) {
        state.members = *replay->members();
      }
      if (const auto mark = member::MarkOf(entry);
          mark && mark->index > Index(state.commit_index)) {
        later = {*mark, entry.term};
      } else if (mark) {
        committed = mark;
      }
      return absl::OkStatus();
    };
    MS_RETURN_IF_ERROR(log.ForEachEntry(apply));
    state.last_index = replay->applied().value();
    state.revision = replay->revision();
    if (committed) {
      state.last_requests.push_back({*committed});
    }
    if (later) {
      state.last_requests.push_back(*later);
    }
    return absl::OkStatus();
  };
  MS_RETURN_IF_ERROR(WithStoppedMember(member, wal_dir, work_dir, inspect));
  MS_ASSIGN_OR_RETURN(const auto stored, member::ReadLineage(PosixFileSystem(), member.path));
  state.lineage = stored ? stored->lineage.id : 0;
  return state;
}

}  // namespace mainstay::cmd
