#include "cmd/ctl/migrate/migrate_source.h"

#include <unistd.h>

#include <cerrno>
#include <string_view>

#include "absl/strings/numbers.h"
#include "fmt/format.h"

#include "base/env/random.h"
#include "client/probe.h"
#include "member/transport/network.h"
#include "store/snapshot/digest.h"

namespace mainstay::cli {
namespace {

// The timeouts for snapshots and hashes assume that a member achieves at least these rates.
constexpr int64_t kSnapshotBytesPerSecond = 1 << 20;
constexpr int64_t kHashBytesPerSecond = 10 << 20;

}  // namespace

StatusOr<MigrationSource> MigrationSource::Connect(client::Options options,
                                                   const CallBudget& budget) {
  MigrationSource source(std::move(options), budget);
  MS_ASSIGN_OR_RETURN(source.client_, client::Client::Create(source.options_, budget.each));
  MS_RETURN_IF_ERROR(source.Head().status());
  MS_ASSIGN_OR_RETURN(source.status_, source.client_->Status(budget.Next()));
  return source;
}

std::chrono::seconds MigrationSource::hash_time() const {
  return std::chrono::seconds(status_.dbsize() / kHashBytesPerSecond);
}

StatusOr<etcdserverpb::RangeResponse> MigrationSource::ReadAt(int64_t revision) {
  etcdserverpb::RangeRequest request;
  request.set_key(std::string(1, '\0'));
  request.set_revision(revision);
  request.set_count_only(true);
  request.set_serializable(revision != 0);
  return client_->Range(request, budget_->Next());
}

StatusOr<int64_t> MigrationSource::Head() {
  MS_ASSIGN_OR_RETURN(const etcdserverpb::RangeResponse response, ReadAt(0));
  return response.header().revision();
}

// Finds the compaction revision by a binary search for the oldest revision that can still be read.
// HashKV would report the compaction revision directly, but it is slow because it reads the whole
// database. If a compaction happens during the search, the result can be too low, but never too
// high.
StatusOr<int64_t> MigrationSource::CompactRevision(int64_t known) {
  int64_t gone = std::max<int64_t>(known, 1);
  if (const Status read = ReadAt(gone).status(); !absl::IsOutOfRange(read)) {
    MS_RETURN_IF_ERROR(read);
    return known;
  }
  MS_ASSIGN_OR_RETURN(int64_t kept, Head());
  while (kept - gone > 1) {
    const int64_t middle = gone + (kept - gone) / 2;
    const Status read = ReadAt(middle).status();
    if (!read.ok() && !absl::IsOutOfRange(read)) {
      return read;
    }
    (read.ok() ? kept : gone) = middle;
  }
  return kept;
}

StatusOr<uint64_t> MigrationSource::AuthRevisionFromMetrics() {
  constexpr std::string_view kName = "\netcd_debugging_auth_revision ";
  constexpr double kRevisionMax = 1e15;
  const client::TlsOptions& tls = options_.tls;
  const std::string url = client::RouteTo(options_, options_.endpoints.front()).url;
  MS_ASSIGN_OR_RETURN(const transport::UrlResponse page,
                      transport::CallUrl(url, {.path = "/metrics"},
                                         {.cert_file = tls.cert_file,
                                          .key_file = tls.key_file,
                                          .ca_file = tls.ca_file,
                                          .server_name = tls.server_name,
                                          .skip_verify = tls.skip_verify},
                                         *budget_->Next().timeout));
  const std::string_view body = page.response.body;
  const size_t at = body.find(kName);
  const std::string_view rest = at == std::string_view::npos ? "" : body.substr(at + kName.size());
  double revision = 0;
  if (!absl::SimpleAtod(ToAbsl(rest.substr(0, rest.find('\n'))), &revision) ||
      !(revision >= 0 && revision < kRevisionMax)) {
    return FailedPrecondition(
        url +
        "/metrics lacks etcd_debugging_auth_revision; upgrade the source to etcd 3.4.23 or later");
  }
  return static_cast<uint64_t>(revision);
}

StatusOr<bool> MigrationSource::HasAuthState(uint64_t revision, bool enabled) {
  const StatusOr<etcdserverpb::AuthStatusResponse> status = client_->AuthStatus(budget_->Next());
  if (!absl::IsUnimplemented(status.status())) {
    MS_RETURN_IF_ERROR(status.status());
    return status->authrevision() == revision && status->enabled() == enabled;
  }
  // etcd 3.4 has no AuthStatus call, so read the auth revision from its metrics. Every auth change
  // except `auth enable` increments that revision.
  MS_ASSIGN_OR_RETURN(const uint64_t found, AuthRevisionFromMetrics());
  if (found != revision || enabled || revision == 1) {
    return found == revision;
  }
  // The auth revision is unchanged, but `auth enable` does not increment it. To find out whether
  // authentication has been enabled, log in as a user that does not exist. Creating the client
  // succeeds only if authentication is still disabled.
  client::Options unknown_user = options_;
  unknown_user.user = "mainstayctl migrate asks whether authentication is on";
  unknown_user.password = unknown_user.token = "";
  const Status login = client::Client::Create(unknown_user, *budget_->Next().timeout).status();
  if (!login.ok() && !absl::IsInvalidArgument(login)) {
    return login;
  }
  return login.ok();
}

StatusOr<std::unique_ptr<File>> MigrationSource::Snapshot(client::Client& member,
                                                          const std::string& dir) {
  const std::string path = fmt::format("{}/mainstay-migrate-{:x}", dir, SystemRandom().Next64());
  MS_ASSIGN_OR_RETURN(std::unique_ptr<File> file, PosixFileSystem().Open(path, OpenMode::kCreate));
  // Unlink the file immediately. It contains all of the cluster's secrets, and must not remain on
  // disk if the process is killed.
  if (::unlink(path.c_str()) != 0) {
    return ErrnoStatus("unlink " + path, errno);
  }
  uint64_t size = 0;
  const auto append = [&](std::string_view bytes) {
    return file->WriteAt(std::exchange(size, size + bytes.size()), bytes);
  };
  const std::chrono::seconds extra(status_.dbsize() / kSnapshotBytesPerSecond);
  MS_RETURN_IF_ERROR(member.Snapshot(append, budget_->Next(extra)).status());
  MS_RETURN_IF_ERROR(snapshot::CheckDigest(*file, snapshot::DigestCheck::kRequired));
  return file;
}

StatusOr<std::vector<etcdserverpb::AlarmMember>> MigrationSource::Alarms() {
  MS_ASSIGN_OR_RETURN(const etcdserverpb::AlarmResponse response,
                      client_->Alarm({}, budget_->Next()));
  return std::vector(response.alarms().begin(), response.alarms().end());
}

Status MigrationSource::ChangeAlarm(uint64_t id, etcdserverpb::AlarmRequest::AlarmAction action) {
  etcdserverpb::AlarmRequest request;
  request.set_action(action);
  request.set_memberid(id);
  request.set_alarm(etcdserverpb::CORRUPT);
  return client_->Alarm(request, budget_->Next()).status();
}

Status MigrationSource::Close(uint64_t id) {
  MS_RETURN_IF_ERROR(ChangeAlarm(id, etcdserverpb::AlarmRequest::ACTIVATE));
  // The CORRUPT alarm was raised only to block writes, so test that a write is now rejected. The
  // test revokes lease 0. No lease has that ID, so the request changes nothing even if it is
  // accepted.
  const Status write = client_->LeaseRevoke(0, budget_->Next()).status();
  if (write.ok() || absl::IsNotFound(write)) {
    return FailedPrecondition("the source takes writes in spite of its CORRUPT alarm");
  }
  return absl::IsDataLoss(write) ? absl::OkStatus() : write;
}

Status MigrationSource::Disarm(uint64_t id) {
  return ChangeAlarm(id, etcdserverpb::AlarmRequest::DEACTIVATE);
}

}  // namespace mainstay::cli
