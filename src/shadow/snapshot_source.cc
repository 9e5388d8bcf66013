#include "shadow/snapshot_source.h"

#include <algorithm>
#include <map>
#include <memory>
#include <utility>

#include "fmt/format.h"

#include "base/common/json.h"
#include "base/common/json_writer.h"
#include "base/common/log.h"
#include "base/common/url.h"
#include "shadow/kill_timer.h"

namespace mainstay::shadow {
namespace {

constexpr char kDownloadFile[] = "/shadow-snapshot.part";
constexpr char kAttemptsFile[] = "/shadow-snapshots.json";
constexpr std::chrono::seconds kSizeCheckPeriod{1};
// A shadow that runs has given up long before this time has passed after the deadline.
constexpr std::chrono::seconds kKillDelay{10};
// Failed attempts within this time share a limit. It outlasts the longest pause between two, and the
// 15 minutes for which etcd can hold the pages of one.
constexpr std::chrono::minutes kSeriesGapMax{35};

// The contents of kAttemptsFile.
struct Attempts {
  struct Sizes {
    int64_t size_bytes = 0, used_bytes = 0;
  };
  int64_t count = 0;  // The recent attempts.
  WallTime time{0};   // When the last one began.
  // For each member at which one has failed since the last success, where its growth counts from.
  std::map<uint64_t, Sizes> sizes{};
};

// A file that is missing or damaged reads as no attempt.
Attempts ReadAttempts(FileSystem& files, const std::string& dir) {
  constexpr int64_t kCountMax = 100;
  const std::string text = ReadWholeFile(files, dir + kAttemptsFile, 64 << 10).value_or("{}");
  const Json json(text);
  const auto natural = [](const Json& number) { return std::max<int64_t>(number.Signed(), 0); };
  Attempts attempts{std::min(natural(json["attempts"]), kCountMax),
                    WallTime(natural(json["time_ns"]))};
  for (const Json& member : json["members"].Items()) {
    attempts.sizes[member["id"].Unsigned()] = {natural(member["size_bytes"]),
                                               natural(member["used_bytes"])};
  }
  return attempts;
}

Status WriteAttempts(FileSystem& files, const std::string& dir, const Attempts& attempts) {
  JsonWriter json = JsonObject();
  json.Add("attempts", attempts.count)
      .Add("time_ns", attempts.time.count())
      .Key("members")
      .BeginArray();
  for (const auto& [id, sizes] : attempts.sizes) {
    json.BeginObject()
        .Add("id", id)
        .Add("size_bytes", sizes.size_bytes)
        .Add("used_bytes", sizes.used_bytes)
        .End();
  }
  return WriteFileAtomically(files, dir + kAttemptsFile, json.End().Finish());
}

Status QuotaError(std::string_view outcome) {
  return WithAdvice(
      Unavailable(fmt::format("{} the snapshot, because etcd grows toward its quota", outcome)),
      "compact and defragment etcd, or raise its --quota-backend-bytes");
}

}  // namespace

SnapshotSource::SnapshotSource(const Clock& clock, FileSystem& files, std::string dir)
    : clock_(clock), files_(files), dir_(std::move(dir)) {}

Status SnapshotSource::With(Endpoint& endpoint,
                            const std::string& reason,
                            int64_t extra_bytes,
                            const std::function<Status(const std::string& path)>& use,
                            const std::function<void()>& on_request) {
  MutexLock lock(mu_);  // I1
  const std::string path = dir_ + kDownloadFile;
  const int64_t size = endpoint.observation().size_bytes;
  MS_RETURN_IF_ERROR(files_.RemoveTree(path));
  if (const Status fits = CheckFreeSpace(files_, dir_, static_cast<uint64_t>(size + extra_bytes));
      !fits.ok()) {
    return WithAdvice(Annotate(fits, "etcd's snapshot does not fit: "),
                      "enlarge the shadow's disk");
  }
  Observation now = endpoint.observation();
  now.quota_bytes = endpoint.ReadQuota();
  const StatusOr<Observation> before = RecordAttempt(now);
  if (!before.ok()) {
    return Annotate(before.status(), reason + "; ");
  }
  MS_LOG(kInfo, "loading a snapshot of etcd")
      .Str("endpoint", endpoint.url())
      .Str("reason", reason)
      .Num("size-bytes", size);
  on_request();
  Status status = Download(endpoint, *before, path);
  if (status.ok()) {
    const Attempts last = ReadAttempts(files_, dir_);
    status = WriteAttempts(files_, dir_, {.count = last.count, .time = last.time});
  }
  if (status.ok()) {
    ++downloads_;
    status = use(path);
  }
  status.Update(files_.RemoveTree(path));
  return status;
}

StatusOr<Observation> SnapshotSource::RecordAttempt(const Observation& now) {
  // The pauses start over after this many times the last one.
  constexpr int kQuietPauses = 4;
  Attempts last = ReadAttempts(files_, dir_);
  // abs() keeps a clock that was set back from blocking all snapshots.
  const auto passed = std::chrono::abs(clock_.WallNow() - last.time);
  if (last.count > 0) {
    const auto pause = PauseAfterSnapshots(static_cast<int>(last.count), now.size_bytes);
    if (passed < pause) {
      return WithAdvice(
          Unavailable(fmt::format("the next snapshot is due in {}s, to spare etcd",
                                  std::chrono::ceil<std::chrono::seconds>(pause - passed).count())),
          "if this repeats, give the shadow a faster disk or link");
    }
    last.count = passed > kQuietPauses * pause ? 0 : last.count;
  }
  if (passed > kSeriesGapMax) {
    last.sizes.clear();
  }
  Observation before = now;
  if (const auto first = last.sizes.find(now.member_id); first != last.sizes.end()) {  // I3
    before.size_bytes = std::min(now.size_bytes, first->second.size_bytes);
    before.used_bytes = std::min(now.used_bytes, first->second.used_bytes);
  }
  if (EndangersQuota(before, now.size_bytes, now.used_bytes)) {
    return QuotaError("postponed");
  }
  last.sizes[now.member_id] = {before.size_bytes, before.used_bytes};
  MS_RETURN_IF_ERROR(WriteAttempts(files_, dir_, {last.count + 1, clock_.WallNow(), last.sizes}));
  return before;
}

Status SnapshotSource::Download(Endpoint& endpoint,
                                const Observation& before,
                                const std::string& path) {
  // On the snapshot's own connection, a status would wait behind megabytes of data. A load balancer
  // may lead the second one to another member, though.
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<Endpoint> second, endpoint.ConnectAgain());
  Endpoint& gauge = second->observation().member_id == before.member_id ? *second : endpoint;
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, files_.Open(path, OpenMode::kCreate));
  const std::chrono::nanoseconds timeout =
      SnapshotTimeout(endpoint.observation().size_bytes, slow_attempts_);
  // On a TLS port that also serves HTTP, etcd does not notice the deadline while it waits for its
  // client. A frozen shadow would then make its database grow for ever, so the shadow must die.
  KillTimer unless_done;
  if (SplitUrl(endpoint.url()).is_tls()) {
    MS_RETURN_IF_ERROR(
        unless_done.Start(std::chrono::ceil<std::chrono::seconds>(timeout) + kKillDelay));
  }
  const std::unique_ptr<net::GrpcStream> stream = endpoint.StartSnapshot(timeout);
  MonoTime next_check = clock_.Now() + kSizeCheckPeriod;
  etcdserverpb::SnapshotResponse response;
  for (uint64_t offset = 0; !stream->ended();) {
    const StatusOr<bool> received =
        endpoint.Receive("Maintenance/Snapshot", *stream, kSizeCheckPeriod, &response);
    if (absl::IsDeadlineExceeded(received.status())) {
      // A check that is long overdue shows that the shadow was frozen, and not the link slow.
      slow_attempts_ += clock_.Now() < next_check + 2 * kSizeCheckPeriod ? 1 : 0;
      return WithAdvice(received.status(), "the link and the disk must carry 4 MB a second");
    }
    MS_RETURN_IF_ERROR(received.status());
    if (*received) {
      MS_RETURN_IF_ERROR(file->WriteAt(offset, response.blob()));
      offset += response.blob().size();
    }
    if (clock_.Now() >= next_check) {
      // The deadline ends a transfer whose link has died.
      const StatusOr<etcdserverpb::StatusResponse> status = gauge.ReadStatus();
      if (status.ok() && status->header().member_id() == before.member_id &&
          EndangersQuota(before, status->dbsize(), status->dbsizeinuse())) {
        return QuotaError("canceled");
      }
      next_check = clock_.Now() + kSizeCheckPeriod;
    }
  }
  return absl::OkStatus();
}

}  // namespace mainstay::shadow
