#include "storage/data_dir.h"

#include <charconv>
#include <string_view>

#include "fmt/format.h"

#include "common/coding.h"
#include "common/log.h"
#include "membership/member.h"

namespace mainstay::server {
namespace {

// One line: the directory's name, index and term, with single spaces.
constexpr char kCurrentFile[] = "/store.current";
constexpr uint64_t kCurrentBytesMax = 4096;
// The directory's name, a space, and what is wrong with it.
constexpr char kFaultyFile[] = "/store.faulty";
// A line for each member: "members", its id in hex and its JSON, or "members_removed" and the id;
// single spaces.
constexpr char kMembersFile[] = "/members.copy";
constexpr uint64_t kMembersBytesMax = 16 << 20;

std::optional<uint64_t> TakeWord(std::string_view* text) {
  uint64_t out = 0;
  const auto [end, error] = std::from_chars(text->data(), text->data() + text->size(), out);
  if (error != std::errc() || end == text->data() + text->size()) {
    return std::nullopt;
  }
  text->remove_prefix(static_cast<size_t>(end - text->data()) + 1);  // with the space or newline
  return out;
}

Status ReadCurrentStore(FileSystem& files, DataDir* dir) {
  const std::string path = dir->member + kCurrentFile;
  const StatusOr<std::string> content = ReadWholeFile(files, path, kCurrentBytesMax);
  if (absl::IsNotFound(content.status())) {
    return absl::OkStatus();
  }
  MS_RETURN_IF_ERROR(content.status());
  std::string_view rest = *content;
  const std::string name(rest.substr(0, rest.find(' ')));
  rest.remove_prefix(std::min(rest.size(), name.size() + 1));
  const std::optional<uint64_t> index = TakeWord(&rest);
  const std::optional<uint64_t> term = index ? TakeWord(&rest) : std::nullopt;
  if (!name.starts_with("store-") || name.find('/') != std::string::npos || !term ||
      !rest.empty()) {
    return DataLoss(path + " does not name a store");
  }
  dir->store = dir->member + "/" + name;
  dir->installed = raft::EntryId{Term(*term), Index(*index)};
  return absl::OkStatus();
}

struct FaultyStore {
  std::string name;  // empty: there is none
  std::string fault{};
};
StatusOr<FaultyStore> ReadFaultyStore(FileSystem& files, const std::string& member_dir) {
  const StatusOr<std::string> content =
      ReadWholeFile(files, member_dir + kFaultyFile, kCurrentBytesMax);
  if (absl::IsNotFound(content.status())) {
    return FaultyStore{};
  }
  MS_RETURN_IF_ERROR(content.status());
  const size_t space = content->find(' ');
  if (space == std::string::npos) {
    return FaultyStore{*content};
  }
  return FaultyStore{content->substr(0, space), content->substr(space + 1)};
}

Status RemoveLeftovers(FileSystem& files, const DataDir& dir, const std::string& kept) {
  MS_ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(dir.member));
  for (const std::string& name : names) {
    const std::string path = dir.member + "/" + name;
    if ((name == "store" || name.starts_with("store-")) && path != dir.store && name != kept) {
      MS_LOG(kInfo, "removing a store that is not in use").Str("path", path);
      MS_RETURN_IF_ERROR(files.RemoveTree(path));
    }
  }
  MS_RETURN_IF_ERROR(files.RemoveTree(dir.spool));
  return files.MakeDirs(dir.spool);
}

Status TestWritable(FileSystem& files, const std::string& dir) {
  const std::string probe = dir + "/.touch";
  {
    StatusOr<std::unique_ptr<File>> file = files.Open(probe, OpenMode::kCreateOrOpen);
    if (!file.ok()) {
      return file.status();
    }
  }
  return files.Remove(probe);
}

void WarnOfStrangers(FileSystem& files, const std::string& data_dir) {
  StatusOr<std::vector<std::string>> names = files.List(data_dir);
  if (!names.ok()) {
    return;
  }
  for (const std::string& name : *names) {
    if (name != "member" && name != "proxy") {
      MS_LOG(kWarn, "found invalid file under data directory")
          .Str("filename", name)
          .Str("data-dir", data_dir);
    }
  }
}

bool HasLog(FileSystem& files, const std::string& wal_dir) {
  StatusOr<std::vector<std::string>> names = files.List(wal_dir);
  if (!names.ok()) {
    return false;
  }
  for (std::string_view name : *names) {
    if (name.ends_with(".wal")) {
      return true;
    }
  }
  return false;
}

// A directory that stock etcd made: its bbolt file is there and ours is not. Starting empty beside
// it would look like losing everything, so it is refused by name.
Status RefuseForeign(FileSystem& files, const DataDir& dir, const std::string& data_dir) {
  if (files.Exists(dir.member + "/snap/db") && !dir.has_store) {
    return FailedPrecondition(
        "data directory " + data_dir +
        " was made by etcd (found member/snap/db and no member/store); Mainstay does not start "
        "on it and leaves it as it is: point --data-dir elsewhere");
  }
  if (files.Exists(data_dir + "/proxy")) {
    return FailedPrecondition(
        "data directory " + data_dir +
        " holds a proxy of etcd v2, which is not supported; remove it or point --data-dir "
        "elsewhere");
  }
  if (dir.has_log && !dir.has_store) {
    return FailedPrecondition("database file (" + dir.store + ") of the backend is missing");
  }
  return absl::OkStatus();
}

std::string WalDir(const Options& options) {
  return options.wal_dir.empty() ? options.data_dir + "/member/wal" : options.wal_dir;
}

}  // namespace

bool HasMember(FileSystem& files, const Options& options) {
  return HasLog(files, WalDir(options));
}

StatusOr<DataDir> OpenDataDir(FileSystem& files, const Options& options) {
  DataDir dir;
  dir.member = options.data_dir + "/member";
  dir.wal = WalDir(options);
  dir.store = dir.member + "/store";
  dir.spool = dir.member + "/spool";
  MS_RETURN_IF_ERROR(files.MakeDirs(options.data_dir));
  if (const uint32_t mode = files.Permissions(options.data_dir); (mode & 077) != 0) {
    MS_LOG(kWarn, "check file permission")
        .Str("error",
             "directory \"" + options.data_dir +
                 "\" exists, but the permission is wider than 0700; the recommended permission is "
                 "\"drwx------\" to prevent possible unprivileged access to the data");
  }
  MS_RETURN_IF_ERROR(TestWritable(files, options.data_dir));
  MS_RETURN_IF_ERROR(files.MakeDirs(dir.member));
  MS_RETURN_IF_ERROR(files.MakeDirs(dir.wal));
  MS_ASSIGN_OR_RETURN(dir.lock, files.Lock(dir.member + "/store.lock"));
  MS_RETURN_IF_ERROR(ReadCurrentStore(files, &dir));
  dir.has_log = HasLog(files, dir.wal);
  dir.has_store = files.Exists(dir.store);
  MS_RETURN_IF_ERROR(RefuseForeign(files, dir, options.data_dir));
  MS_ASSIGN_OR_RETURN(const FaultyStore faulty, ReadFaultyStore(files, dir.member));
  if (dir.store == dir.member + "/" + faulty.name) {
    dir.fault = faulty.fault;
  }
  MS_RETURN_IF_ERROR(RemoveLeftovers(files, dir, faulty.name));
  WarnOfStrangers(files, options.data_dir);
  MS_RETURN_IF_ERROR(files.SyncDir(options.data_dir));
  MS_RETURN_IF_ERROR(files.SyncDir(dir.member));
  return dir;
}

Status MarkStoreFaulty(FileSystem& files,
                       const std::string& member_dir,
                       const std::string& store_dir,
                       std::string_view fault) {
  MS_ASSIGN_OR_RETURN(const FaultyStore before, ReadFaultyStore(files, member_dir));
  const std::string name = store_dir.substr(store_dir.rfind('/') + 1);
  MS_RETURN_IF_ERROR(WriteFileAtomically(
      files, member_dir + kFaultyFile,
      name + " " + std::string(fault.substr(0, kCurrentBytesMax - name.size() - 1))));
  return before.name.empty() || before.name == name
             ? absl::OkStatus()
             : files.RemoveTree(member_dir + "/" + before.name);
}

Status WriteMembersCopy(FileSystem& files,
                        const std::string& member_dir,
                        const membership::View& members) {
  std::string out;
  for (const auto& [id, member] : members.members) {
    out += fmt::format("members {} {}\n", HexId(id.value()), membership::MemberToJson(member));
  }
  for (const MemberId id : members.removed) {
    out += fmt::format("members_removed {}\n", HexId(id.value()));
  }
  return WriteFileAtomically(files, member_dir + kMembersFile, out);
}

Status LoadMembersCopy(FileSystem& files,
                       const std::string& member_dir,
                       membership::Cluster* cluster) {
  MS_ASSIGN_OR_RETURN(const std::string content,
                      ReadWholeFile(files, member_dir + kMembersFile, kMembersBytesMax));
  for (std::string_view rest = content; !rest.empty();) {
    std::string_view line = rest.substr(0, rest.find('\n'));
    rest.remove_prefix(std::min(rest.size(), line.size() + 1));
    const auto word = [&line] {
      const std::string_view out = line.substr(0, line.find(' '));
      line.remove_prefix(std::min(line.size(), out.size() + 1));
      return out;
    };
    const std::string_view bucket = word();
    const std::string_view id = word();
    MS_RETURN_IF_ERROR(cluster->LoadRow(bucket, id, line));
  }
  return absl::OkStatus();
}

std::string NewStoreDir(FileSystem& files, const std::string& member_dir, Index index) {
  for (int n = 1;; ++n) {
    std::string path = fmt::format("{}/store-{:016x}-{}", member_dir, index.value(), n);
    if (!files.Exists(path)) {
      return path;
    }
  }
}

Status SetCurrentStore(FileSystem& files,
                       const std::string& member_dir,
                       const std::string& store_dir,
                       raft::EntryId at) {
  const std::string name = store_dir.substr(store_dir.rfind('/') + 1);
  return WriteFileAtomically(files, member_dir + kCurrentFile,
                             fmt::format("{} {} {}\n", name, at.index.value(), at.term.value()));
}

}  // namespace mainstay::server
