// shadow_monitor.h has the idea and the invariants.

#include "member/server/shadow_monitor.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/json.h"
#include "base/common/json_writer.h"
#include "base/common/log.h"
#include "base/common/text.h"
#include "member/repair/corruption.h"
#include "member/replication/snapshot_file.h"

namespace mainstay::member {
namespace {

using std::chrono::seconds;

constexpr char kRecordFile[] = "/shadow.json";
constexpr char kEvidenceFile[] = "/shadow-evidence.db";
// The record is one short JSON object. The limit only guards against a damaged file.
constexpr size_t kRecordBytesMax = 64 << 10;
// The evidence is written in pieces, so that it needs little memory and a shutdown can interrupt
// it.
constexpr size_t kEvidenceChunkBytes = 1 << 20;
// How long the shadow counts as in sync after it has begun a read barrier that succeeded. While in
// sync, it records the arrival of an etcd entry as the time of that write, so this is also the
// largest error of such a time. A barrier runs about once per second, so one slow barrier causes no
// gap.
constexpr seconds kSyncLagMax(3);
// The voter may have to read its whole database.
constexpr seconds kVoterHashTimeout(60);
// Saving the evidence reads the whole store, so a failure is not retried at every tick.
constexpr seconds kSaveRetryPause(60);

seconds UnixTime(const Clock& clock) {
  return std::chrono::duration_cast<seconds>(clock.WallNow());
}

std::string EncodeRecord(const ShadowVerdict& record) {
  return JsonObject()
      .Add("first_equal_time", record.first_equal_time())
      .Add("last_equal_time", record.last_equal_time())
      .Add("last_equal_revision", record.last_equal_revision())
      .Add("equal_revisions", record.equal_revisions())
      .Add("difference", record.difference())
      .Finish();
}

// Returns an empty record if the file does not exist.
StatusOr<ShadowVerdict> ReadRecord(FileSystem& files, const std::string& path) {
  ShadowVerdict record;
  const StatusOr<std::string> text = ReadWholeFile(files, path, kRecordBytesMax);
  if (absl::IsNotFound(text.status())) {
    return record;
  }
  MS_RETURN_IF_ERROR(text.status());
  const Json json(*text);
  record.set_first_equal_time(json["first_equal_time"].Signed());
  record.set_last_equal_time(json["last_equal_time"].Signed());
  record.set_last_equal_revision(json["last_equal_revision"].Signed());
  record.set_equal_revisions(json["equal_revisions"].Signed());
  record.set_difference(json["difference"].String());
  // The file has no checksum. Encoding it again reveals a damaged name, which could hide a
  // difference.
  if (!json.ok() || EncodeRecord(record) != *text) {
    return DataLoss(path + " is damaged");
  }
  return record;
}

}  // namespace

ShadowMonitor::ShadowMonitor(const Context& context, RepairHost& host, ReplicationHost& source)
    : c_(context),
      host_(host),
      source_(source),
      verdict_gauge_(c_.metrics.AddGauge(
          "mainstay_shadow_verdict",
          "1 if a shadow's data equals etcd's, -1 if it has differed, and otherwise 0.")),
      equal_seconds_(c_.metrics.AddGauge(
          "mainstay_shadow_equal_seconds",
          "Time from the first to the last comparison in which a shadow equaled etcd.")),
      equal_revisions_(c_.metrics.AddGauge("mainstay_shadow_equal_revisions",
                                           "Revisions that a shadow has found equal to etcd's.")) {
  if (c_.options.shadow) {
    const StatusOr<ShadowVerdict> record = ReadRecord(c_.files, c_.member_dir + kRecordFile);
    loaded_ = record.status();
    record_ = record.value_or(ShadowVerdict());
    unsaved_ = !record_.difference().empty();  // The evidence may be unfinished.
  }
}

ShadowVerdict ShadowMonitor::verdict() const {
  MutexLock lock(mu_);
  ShadowVerdict out = record_;
  // The verdict "equal" must expire, or a shadow that compares nothing would show it forever. It
  // lasts for two periods and one slow hash, because one comparison may fail, for example when the
  // voter restarts.
  const bool is_recent = UnixTime(c_.clock) - seconds(out.last_equal_time()) <
                         2 * c_.options.corrupt_check_time + kVoterHashTimeout;
  out.set_state(!out.difference().empty() ? "different" : is_recent ? "equal" : "unknown");
  return out;
}

void ShadowMonitor::Tick(MonoTime now) {
  const ShadowVerdict shown = verdict();
  const bool differs = !shown.difference().empty();
  verdict_gauge_.Set(differs ? -1 : shown.state() == "equal" ? 1 : 0);
  equal_seconds_.Set(static_cast<double>(shown.last_equal_time() - shown.first_equal_time()));
  equal_revisions_.Set(static_cast<double>(shown.equal_revisions()));
  if (c_.cluster.view()->IsVoter(c_.self) && warnings_.Allow(now)) {
    MS_LOG(kError, "this shadow was promoted, so the quorum depends on it; run `member remove`");
  }
  if (!loaded_.ok() && warnings_.Allow(now)) {
    MS_LOG(kError, "cannot read the shadow's record; to begin a new one, delete it and restart")
        .Error(Message(loaded_));
  }
  // Stop the shadow. etcd would otherwise send its snapshot again and again, which burdens the
  // cluster that the shadow must not disturb.
  if (c_.shared.SnapshotLacksSpace()) {
    c_.shared.fatal.Raise(ResourceExhausted(
        "etcd's snapshot does not fit; enlarge the shadow's disk, or remove the shadow"));
  }
  // A shadow that someone has promoted can win an election. It sends nobody a snapshot, because its
  // store is only on trial, so a follower that needs one would stay behind.
  if (c_.shared.leadership.leads() && !resignation_.running()) {
    resignation_ = Resign();
  }
  if (!sync_.running()) {
    sync_ = ConfirmSync(now);
  }
  // A shadow that is stuck must not keep confirming an old revision.
  const bool in_sync = now < c_.shared.in_sync_until.load();
  const bool verdict_is_open = loaded_.ok() && !differs;  // I2
  const bool is_due = now >= next_comparison_ && !comparison_.running();
  if (in_sync && verdict_is_open && is_due) {
    next_comparison_ = now + c_.options.compact_hash_check_time;
    comparison_ = Compare(now);
  }
  if (unsaved_ && now >= next_save_ && !saving_.running()) {
    saving_ = Save();
  }
}

Round ShadowMonitor::ConfirmSync(MonoTime now) {
  Pending<Reply> barrier(c_.mailbox);
  host_.ReadBarrier(Responder::Calling(barrier.callback()));
  const Reply caught_up = co_await barrier;
  if (caught_up.error == Error::kOk) {
    // `now` is the start of the barrier, because the barrier says nothing about later commits.
    c_.shared.in_sync_until.store(now + kSyncLagMax);
  }
}

Round ShadowMonitor::Resign() {
  Pending<bool> transfer(c_.mailbox);
  host_.HandOver(transfer.callback());
  co_await transfer;  // After a failure, the next tick tries again.
}

// ---- Comparisons

std::vector<ShadowMonitor::KvHash> ShadowMonitor::NewCompactionHashes() {
  std::vector<KvHash> hashes = host_.StateHashes().compactions;
  std::ranges::reverse(hashes);
  // Leave out the newest one. If etcd has not finished that compaction, it has no stored hash for
  // it, and would read its whole database to compute one.
  if (!hashes.empty()) {
    hashes.pop_back();
  }
  const int64_t compared = verdict().last_equal_revision();
  // A revision that is already confirmed would move the record backward.
  std::erase_if(hashes, [compared](const KvHash& own) { return own.hash_revision <= compared; });
  return hashes;
}

std::vector<MemberId> ShadowMonitor::NextVoters() {
  std::vector<MemberId> voters = c_.cluster.view()->Voters();
  std::erase_if(
      voters, [this](MemberId id) { return id == c_.self || c_.peers.ActiveSince(id) == kNever; });
  if (!voters.empty()) {
    std::ranges::rotate(voters, voters.begin() + static_cast<ptrdiff_t>(turn_++ % voters.size()));
  }
  const MemberId leader = c_.shared.leadership.leader();
  std::ranges::stable_partition(voters, [leader](MemberId id) { return id != leader; });
  return voters;
}

Round ShadowMonitor::Compare(MonoTime now) {
  std::vector<KvHash> hashes = NewCompactionHashes();
  const auto period = c_.options.corrupt_check_time;
  // Ask for a costly hash only if nothing was found equal for a whole period. That is measured on
  // the wall clock, so that restarts do not cause more hashes. abs() covers a clock that was set
  // back. `next_full_hash_` keeps a comparison that fails from costing etcd a hash at every round.
  if (now >= next_full_hash_ &&
      std::chrono::abs(UnixTime(c_.clock) - seconds(verdict().last_equal_time())) >= period) {
    Pending hashed = HashOwnStore(c_, host_);
    const PeerHashResponse own = co_await hashed;
    if (own.error == Error::kOk) {
      hashes.push_back(own.hash);
      next_full_hash_ = now + period;
    }
  }
  for (const KvHash& own : hashes) {
    // After a mismatch, the other voters show whether the shadow or that voter stands alone. From
    // then on, every comparable hash is listed, even an equal one.
    std::vector<std::string> mismatch;
    const std::vector<MemberId> voters = NextVoters();
    for (const MemberId voter : voters) {
      const std::vector<MemberId> one(1, voter);
      // If the shadow was compacted at exactly the revision of `own`, etcd would respond with the
      // hash that it saved at that compaction, which covers other data. ComparableRevision() then
      // asks for the current hash, and ParseComparable() turns a hash at another revision into an
      // error.
      Pending asked = c_.Ask(one, HashRequest(ComparableRevision(own)), kVoterHashTimeout);
      const MemberResponses responses = co_await asked;
      const PeerHashResponse theirs = ParseComparable(own, responses).at(voter);
      // Try again at the next round if that is free. A voter that responded with 200 did compute a
      // hash, although at too old a revision, so it gets its pause.
      if (theirs.error == Error::kFutureRev && !responses.front().ok()) {
        next_full_hash_ = now;  // The voter was a little behind, and has computed nothing.
      }
      // Hashes with different compact revisions cover different versions, so they prove nothing.
      if (theirs.error != Error::kOk || theirs.hash.compact_revision != own.compact_revision) {
        MS_LOG(kInfo, "a voter has no comparable hash")
            .Hex("remote-peer-id", voter.value())
            .Num("revision", own.hash_revision)
            .Num("status", responses.front().status());
      } else if (theirs.hash.hash == own.hash && mismatch.empty()) {
        RecordEqual(own);
      } else {
        mismatch.push_back(fmt::format("{} on {}", theirs.hash.hash, HexId(voter.value())));
      }
      // Without a mismatch, one voter is enough, even if its response was useless. Asking the next
      // could make every voter read its whole database.
      if (mismatch.empty()) {
        break;
      }
    }
    if (!mismatch.empty()) {
      co_return RecordDifference(own, mismatch);
    }
  }
}

void ShadowMonitor::RecordEqual(const KvHash& own) {
  MutexLock lock(mu_);
  record_.set_last_equal_time(UnixTime(c_.clock).count());
  const uint64_t installs = c_.shared.installs.load();
  // Revisions that came in a snapshot prove nothing, because etcd has computed them. The first
  // comparison counts none either, because the shadow has copied its first state too.
  const bool were_copied = std::exchange(installs_, installs) != installs;
  if (record_.first_equal_time() == 0) {
    record_.set_first_equal_time(record_.last_equal_time());
  } else if (!were_copied) {
    // The hash does not cover the revisions that were compacted before it.
    const int64_t from = std::max(record_.last_equal_revision(), own.compact_revision);
    record_.set_equal_revisions(record_.equal_revisions() + own.hash_revision - from);
  }
  record_.set_last_equal_revision(own.hash_revision);
  unsaved_ = true;
}

void ShadowMonitor::RecordDifference(const KvHash& own, const std::vector<std::string>& theirs) {
  MutexLock lock(mu_);
  record_.set_difference(
      fmt::format("between revisions {} and {}: the hash is {} on the shadow, {}",
                  record_.last_equal_revision(), own.hash_revision, own.hash, Join(theirs, ", ")));
  unsaved_ = true;
  MS_LOG(kError, "the shadow's data differs from etcd's; see docs/migration/shadow.md")
      .Str("difference", record_.difference())
      .Num("compact-revision", own.compact_revision)
      .Str("evidence", c_.member_dir + kEvidenceFile);
}

// ---- Files

Round ShadowMonitor::Save() {
  unsaved_ = false;
  Pending written = c_.RunOnPool([this]() -> Status {
    const ShadowVerdict record = verdict();
    MS_RETURN_IF_ERROR(
        WriteFileAtomically(c_.files, c_.member_dir + kRecordFile, EncodeRecord(record)));
    return record.difference().empty() ? absl::OkStatus() : WriteEvidence();
  });
  const Status status = co_await written;
  if (!status.ok()) {
    unsaved_ = true;
    next_save_ = c_.clock.Now() + kSaveRetryPause;
    MS_LOG(kWarn, "failed to save the shadow's record or evidence; trying again")
        .Error(Message(status));
  }
}

// Saves a snapshot, because a compaction or a snapshot from the leader can erase the difference. An
// existing file is kept, because it is the closest to the finding. It is complete, because it gets
// its name last.
Status ShadowMonitor::WriteEvidence() const {
  const std::string path = c_.member_dir + kEvidenceFile, partial = path + ".part";
  if (c_.files.Exists(path)) {
    return absl::OkStatus();
  }
  const WorkControl control = WorkControl::While([this] { return c_.shared.accepting.load(); });
  MS_ASSIGN_OR_RETURN(const auto snapshot, OpenSnapshot(source_.PinState(), control));
  MS_RETURN_IF_ERROR(c_.files.RemoveTree(partial));
  MS_RETURN_IF_ERROR(CheckFreeSpace(c_.files, c_.member_dir, snapshot->size()));
  MS_ASSIGN_OR_RETURN(const auto file, c_.files.Open(partial, OpenMode::kCreate));
  std::string chunk;
  for (uint64_t offset = 0; offset < snapshot->size(); offset += kEvidenceChunkBytes) {
    MS_RETURN_IF_ERROR(control.Check());
    MS_RETURN_IF_ERROR(snapshot->Read(kEvidenceChunkBytes, &chunk));
    MS_RETURN_IF_ERROR(file->WriteAt(offset, chunk));
  }
  MS_RETURN_IF_ERROR(file->DataSync());
  MS_RETURN_IF_ERROR(c_.files.Rename(partial, path));
  return c_.files.SyncDir(c_.member_dir);
}

}  // namespace mainstay::member
