#include "cmd/ctl/health/backup_checks.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <tuple>
#include <vector>

#include "absl/strings/ascii.h"

#include "backup/restore/doubts.h"
#include "base/common/text.h"
#include "cmd/ctl/admin_output.h"

namespace mainstay::cmd {
namespace {

constexpr int64_t kRoundGraceMs = 30'000;
constexpr int kFailedRoundsMax = 8;
// The members' parts of one response are at most this far apart.
constexpr int64_t kResponseSpreadMs = 2000;
constexpr uint64_t kUndeletedObjectsMax = 1'000'000;

constexpr char kTestTargetAdvice[] =
    "`mainstayctl backup check` tests the target. See docs/backups.md.";
constexpr char kNewBackupAdvice[] =
    "Run `mainstayctl backup now`, and find out what has changed the target.";
constexpr char kQuorumAdvice[] =
    "Start the missing voters, or see docs/recovery.md#the-quorum-is-lost.";
constexpr char kSettlingAdvice[] =
    "This is normal just after a member has started or stopped. Look again in a minute.";

// Returns the advice for backups of `member` that are late. Testing the target would mislead while
// the member has an obstacle of its own.
const char* AdviceForLateWork(const MemberBackups& member) {
  return member.obstacle().empty()
             ? kTestTargetAdvice
             : "The backups continue by themselves once the member can make them. The other "
               "findings of `mainstayctl status` show what it needs.";
}

// Returns true if too much time has passed since `since_ms` for work that takes up to `rounds`
// intervals of --backup-log-every. Returns false if that time is unknown.
bool HasLasted(const MemberBackups& member, int64_t since_ms, int rounds = 2) {
  return since_ms != 0 &&
         member.time_ms() - since_ms > kRoundGraceMs + rounds * member.log_interval_ms();
}

// Returns true if the member has started without a quorum, which it needs to recognize its backups.
bool AwaitsQuorum(const MemberBackups& member) {
  return member.leaderless() && member.lease_read_ms() == 0 &&
         FindBackupError(member, "log") == nullptr;
}

// Returns true if `error` is a failed round that the next rounds may still make up for.
bool MayPass(const MemberBackups& member, const BackupError& error) {
  return error.step() == "log" && error.since_ms() != 0 && !HasLasted(member, error.since_ms()) &&
         member.time_ms() - error.since_ms() <= kFailedRoundsMax * member.log_interval_ms();
}

bool IsBackupOverdue(const MemberBackups& member, int64_t since_ms) {
  return since_ms != 0 && backup::IsOverdue(std::chrono::milliseconds(member.time_ms() - since_ms),
                                            std::chrono::milliseconds(member.interval_ms()));
}

// Reports what keeps `member` from writing backups. `severity` is the verdict for that.
void CheckBackupWork(const MemberBackups& member, Verdict severity, Findings& out) {
  for (const BackupError& error : member.errors()) {
    if (!error.resolved()) {
      std::string advice = error.advice().empty() ? kTestTargetAdvice : error.advice() + ".";
      advice[0] = absl::ascii_toupper(static_cast<unsigned char>(advice[0]));
      out.Add(error.step() == "prune" || MayPass(member, error) ? Verdict::kWarning : severity,
              BackupErrorText(member, error), advice);
    }
  }
  if (FindBackupError(member, "log") != nullptr) {
    return;
  }
  const int64_t read_ms = std::max(member.lease_read_ms(), member.started_ms());
  if (AwaitsQuorum(member)) {
    out.Add(Verdict::kUnknown, member.name() + " needs a quorum to recognize its backups",
            kQuorumAdvice);
  } else if (!member.obstacle().empty()) {
    const bool lasting = HasLasted(member, member.obstacle_since_ms());
    out.Add(lasting ? severity : Verdict::kUnknown,
            member.name() + " cannot make a backup: " + member.obstacle(),
            lasting ? AdviceForLateWork(member) : kSettlingAdvice);
  } else if (HasLasted(member, read_ms)) {
    out.Add(severity,
            fmt::format("{} has not read the target for {}", member.name(),
                        SpanText((member.time_ms() - read_ms) / 1000)),
            kTestTargetAdvice);
  } else if (member.started_ms() != 0 && member.lease_holder_id() == 0) {
    out.Add(Verdict::kUnknown, member.name() + " has not seen the backup lease yet",
            kSettlingAdvice);
  }
}

void CheckLeaseHolder(const MemberBackups& holder, Findings& out) {
  CheckBackupWork(holder, Verdict::kFailure, out);
  if (holder.archives_wal() && holder.archived_ms() == 0) {
    const bool lasting = HasLasted(holder, holder.lease_taken_ms());
    out.Add(lasting ? Verdict::kFailure : Verdict::kUnknown,
            holder.name() + " has not yet archived the WAL up to the newest write",
            lasting ? AdviceForLateWork(holder) : kSettlingAdvice);
  } else if (HasLasted(holder, holder.archived_ms())) {
    out.Add(Verdict::kFailure,
            "the archived WAL was last complete " + AgoText(holder.archived_ms(), holder.time_ms()),
            AdviceForLateWork(holder));
  }
  if (holder.undeleted_objects() > kUndeletedObjectsMax) {
    out.Add(Verdict::kWarning,
            fmt::format("the target keeps {} expired objects", holder.undeleted_objects()),
            "Shorten the bucket's lock period. See docs/s3.md#immutable-buckets.");
  }
}

// The lease has no holder during each handover. That is a failure only if even the best member cannot
// take it, or if the target has received nothing for longer than a handover takes.
void CheckVacantLease(const BackupFacts& facts, Findings& out) {
  const MemberBackups& best = *BestInformedMember(*facts.cluster);
  const BackupError* const error = FindBackupError(best, "log");
  bool fails = (error != nullptr ? !MayPass(best, *error) : !ReachesTarget(best)) ||
               HasLasted(best, best.obstacle_since_ms());
  if (facts.listing.ok() && best.archives_wal()) {
    const auto& spans = CurrentLineage(*facts.listing).spans();
    fails = fails || HasLasted(facts.reader,
                               std::max(facts.reader.started_ms(),
                                        spans.empty() ? 0 : spans.rbegin()->to_ms()),
                               kHandoverRoundsMax);
  }
  std::string summary = "no responding member holds the backup lease";
  for (const MissingMember& member : facts.cluster->missing()) {
    summary += fmt::format("; {} {}", member.name(), member.reason());
  }
  out.Add(fails ? Verdict::kFailure : Verdict::kUnknown, summary,
          fails ? AdviceForLateWork(best) : kSettlingAdvice);
}

// Without a quorum nothing is written, so the state is unknown until a backup is overdue.
void CheckWithoutQuorum(const BackupFacts& facts, Findings& out) {
  const bool overdue = IsBackupOverdue(facts.reader, facts.reader.started_ms());
  out.Add(overdue ? Verdict::kFailure : Verdict::kUnknown,
          overdue ? "a backup is overdue, and none can be made without a quorum"
                  : "no backup can be made or judged without a quorum",
          kQuorumAdvice);
}

void CheckBackupAge(const MemberBackups& member, const BackupInfo& newest, Findings& out) {
  const std::string age =
      fmt::format("the newest verified backup is {} old; one is due every {}",
                  SpanText(std::max<int64_t>(member.time_ms() - newest.time_ms(), 0) / 1000),
                  SpanText(member.interval_ms() / 1000));
  if (IsBackupOverdue(member, newest.time_ms())) {
    out.Add(Verdict::kFailure, age, AdviceForLateWork(member));
  }
  out.AddOkIfNone(age);
}

// Reports why the target's content is unknown, and judges what the lease holder remembers.
void CheckWithoutListing(const BackupFacts& facts, const Status& error, Findings& out) {
  // If even the best member fails to reach the target, a failed listing would only repeat that.
  if (FindBackupError(*BestInformedMember(*facts.cluster), "log") == nullptr) {
    const bool failed = absl::IsFailedPrecondition(error);
    out.Add(failed ? Verdict::kWarning : Verdict::kUnknown,
            fmt::format("what can be restored is unknown: {}", Message(error)),
            failed ? kTestTargetAdvice
                   : "`mainstayctl backup status --timeout=10m` waits for a full listing.");
  }
  const MemberBackups* const holder = LeaseHolderOf(*facts.cluster);
  if (holder != nullptr && holder->has_last_backup()) {
    CheckBackupAge(*holder, holder->last_backup(), out);
  } else if (holder != nullptr && IsBackupOverdue(*holder, holder->lease_taken_ms())) {
    out.Add(Verdict::kFailure, "the first backup is overdue", AdviceForLateWork(*holder));
  }
}

void CheckTargetContent(const BackupFacts& facts, Findings& out) {
  if (!facts.listing.ok()) {
    return CheckWithoutListing(facts, facts.listing.status(), out);
  }
  if (const auto& plain = facts.listing->plaintext(); !plain.empty()) {
    out.Add(Verdict::kFailure,
            "the target holds unencrypted backups: " + Join({plain.begin(), plain.end()}, " "),
            "Whoever can read them has all data of their time. Once there is an encrypted backup, "
            "delete them, or move them to a safe place.");
  }
  const MemberBackups& reader = facts.reader;
  if (PresumedLineage(facts) != nullptr) {
    return CheckWithoutListing(
        facts, Unavailable(reader.name() + " has not recognized its backups yet"), out);
  }
  const BackupLineage& lineage = CurrentLineage(*facts.listing);
  if (!lineage.problem().empty()) {
    if (lineage.backups().empty()) {
      return CheckWithoutListing(facts, FailedPrecondition(lineage.problem()), out);
    }
    out.Add(Verdict::kFailure, lineage.problem(), kTestTargetAdvice);
  }
  if (lineage.backups().empty()) {
    return reader.has_last_backup() || IsBackupOverdue(reader, reader.started_ms())
               ? out.Add(Verdict::kFailure, "the target has no backup of this cluster",
                         kNewBackupAdvice)
               : out.Add(Verdict::kUnknown, "no backup of this cluster is known yet",
                         kSettlingAdvice);
  }
  const BackupInfo& newest = *lineage.backups().rbegin();
  if (!newest.problem().empty()) {
    return out.Add(Verdict::kFailure, "the newest backup is unreadable: " + newest.problem(),
                   kNewBackupAdvice);
  }
  if (const auto unreadable = std::ranges::count_if(
          lineage.backups(), [](const BackupInfo& one) { return !one.problem().empty(); })) {
    out.Add(
        Verdict::kWarning,
        fmt::format("older backups are unreadable ({} of {})", unreadable, lineage.backups_size()),
        "`mainstayctl backup list` shows why.");
  }
  // The member reported its position before the target was listed, so the target must have it.
  if (newest.log_revision() < reader.archived_revision()) {
    out.Add(Verdict::kFailure,
            fmt::format("the archived WAL has a gap: a restore reaches only revision {} of {}",
                        newest.log_revision(), reader.archived_revision()),
            kNewBackupAdvice);
  }
  if (!facts.listing->restore_problem().empty()) {
    out.Add(
        Verdict::kFailure, facts.listing->restore_problem(),
        "`mainstayctl backup list` shows the lineages. If this cluster has lost its data, "
        "restore it. If it is to replace the others, run `mainstayctl backup accept`. Give each "
        "running cluster its own --backup-to. See docs/lineages.md.");
  }
  for (const BackupDoubt& doubt : lineage.doubts()) {
    // The operator has chosen to archive no WAL, so that is no fault.
    const bool is_chosen = doubt.kind() == backup::NameOf(backup::Doubt::Kind::kBehind);
    out.Add(is_chosen ? Verdict::kWarning : Verdict::kFailure, doubt.text(), doubt.advice());
  }
  if (std::ranges::count(lineage.doubts(), backup::NameOf(backup::Doubt::Kind::kOverdue),
                         &BackupDoubt::kind) == 0) {
    CheckBackupAge(reader, newest, out);
  }
}

// Equal URLs can name different storage, as when a host lacks a mount. A target has only one backup
// lease, so two members that keep finding their own lease do not share a target.
void CheckSharedTarget(const BackupResponse& cluster, Findings& out) {
  MembersByValue urls;
  std::map<uint64_t, std::vector<std::string>> readers;  // By the holder that they see.
  std::vector<const MemberBackups*> holders;
  for (const MemberBackups& member : cluster.members()) {
    if (!member.target().empty()) {
      urls[member.target()].push_back(member.name());
    }
    readers[member.lease_holder_id()].push_back(member.name());
    if (member.holds_lease() && ReachesTarget(member)) {
      holders.push_back(&member);
    }
  }
  if (urls.size() > 1) {
    out.Add(Verdict::kWarning, "--backup-to is " + DescribeValues(urls),
            "Give all members the same --backup-to.");
  }
  if (holders.size() < 2) {
    return;
  }
  // All holders had the lease from `held_ms` ago until `read_ms` ago. A race can last for one round.
  int64_t held_ms = INT64_MAX, read_ms = 0, round_ms = 0;
  std::vector<std::string> sides;
  for (const MemberBackups* holder : holders) {
    held_ms = std::min(held_ms, holder->time_ms() - holder->lease_taken_ms());
    read_ms = std::max(read_ms, holder->time_ms() - holder->lease_read_ms());
    round_ms = std::max(round_ms, holder->log_interval_ms());
    sides.push_back("one for " + Join(readers[holder->id()], ", "));
  }
  const bool timed = std::ranges::count(holders, 0, &MemberBackups::lease_taken_ms) == 0;
  if (timed && held_ms - read_ms > kResponseSpreadMs + 2 * round_ms) {
    out.Add(Verdict::kFailure, "the members write to separate targets: " + Join(sides, "; "),
            "A host may be backing up to its own disk. Mount the same volume on every host, or use "
            "one bucket. See docs/backups.md.");
  } else {
    out.Add(Verdict::kUnknown, "there are several backup leases: " + Join(sides, "; "),
            "This is normal during a handover. If it lasts, the members do not share one target.");
  }
}

// Every member must be able to read what any other writes. The key files may differ otherwise, as
// they do during a rotation.
void CheckBackupKeys(const BackupResponse& cluster, Findings& out) {
  std::vector<std::vector<std::string>> key_files;
  MembersByValue described;
  for (const MemberBackups& member : cluster.members()) {
    if (member.encrypted() && member.key_ids().empty()) {
      continue;  // The member cannot load its key, which it reports as an error.
    }
    if (!member.target().empty()) {
      std::vector<std::string>& ids =
          key_files.emplace_back(member.key_ids().begin(), member.key_ids().end());
      if (ids.empty()) {
        ids.emplace_back("no key");
      }
      described[(member.encrypted() ? "ID " : "") + Join(ids, " and ")].push_back(member.name());
    }
  }
  const auto all_can_read = [&key_files](const auto& writer) {
    return std::ranges::all_of(key_files, [&writer](const auto& ids) {
      return std::ranges::count(ids, writer.front()) > 0;
    });
  };
  if (!std::ranges::all_of(key_files, all_can_read)) {
    out.Add(Verdict::kFailure, "the backup keys differ: " + DescribeValues(described),
            "Put all of these keys into the --backup-key-file of every member, in the same order, "
            "and restart the members. See docs/backups.md.");
  }
}

}  // namespace

void CompareBackupSetups(const BackupResponse& cluster, Findings& out) {
  out.Begin("backup-setup");
  CheckSharedTarget(cluster, out);
  CheckBackupKeys(cluster, out);
}

void CheckBackups(const BackupFacts& facts, Findings& out) {
  out.Begin("backups");
  if (!facts.cluster.ok()) {
    return out.Add(
        Verdict::kUnknown,
        fmt::format("the request for the data failed: {}", Message(facts.cluster.status())),
        "Run the command again, or name another member in --endpoints.");
  }
  const BackupResponse& cluster = *facts.cluster;
  if (BestInformedMember(cluster) == nullptr) {
    return out.Add(cluster.members().empty() ? Verdict::kUnknown : Verdict::kWarning,
                   "no examined member has --backup-to",
                   "Give all members --backup-to, unless you save snapshots in another way. See "
                   "docs/backups.md.");
  }
  const MemberBackups* const holder = LeaseHolderOf(cluster);
  if (holder == nullptr && AwaitsQuorum(*BestInformedMember(cluster))) {
    CheckWithoutQuorum(facts, out);
    return CompareBackupSetups(cluster, out);
  }
  if (holder != nullptr) {
    CheckLeaseHolder(*holder, out);
  } else {
    CheckVacantLease(facts, out);
  }
  CheckTargetContent(facts, out);

  CompareBackupSetups(cluster, out);
  for (const MemberBackups& member : cluster.members()) {
    if (member.target().empty()) {
      out.Add(Verdict::kWarning,
              member.name() + " has no --backup-to, so it cannot take over the backups",
              "Give all members the same --backup-to.");
    } else if (&member != holder) {
      CheckBackupWork(member, Verdict::kWarning, out);
    }
  }
  const auto& members = cluster.members();
  if (std::ranges::count(members, members[0].lease_holder_id(), &MemberBackups::lease_holder_id) ==
      members.size()) {
    out.AddOkIfNone(
        members.size() == 1
            ? "no other member was examined"
            : fmt::format("{} members share one target and can read each other's backups",
                          members.size()));
  } else if (!out.has_finding()) {
    out.Add(Verdict::kUnknown, "the members do not see the same backup lease yet", kSettlingAdvice);
  }
}

bool ReachesTarget(const MemberBackups& member) {
  return FindBackupError(member, "log") == nullptr &&
         !HasLasted(member, std::max(member.lease_read_ms(), member.started_ms()));
}

const BackupLineage* PresumedLineage(const BackupFacts& facts) {
  const bool unplaced = facts.reader.lease_read_ms() == 0 && facts.reader.lease_holder_id() == 0;
  return unplaced && facts.listing.ok() && !facts.listing->histories().empty() &&
                 !CurrentLineage(*facts.listing).current()
             ? &*facts.listing->histories().rbegin()
             : nullptr;
}

const BackupError* FindBackupError(const MemberBackups& member, std::string_view step) {
  const auto found = std::ranges::find(member.errors(), step, &BackupError::step);
  return found == member.errors().end() || found->resolved() ? nullptr : &*found;
}

const MemberBackups* BestInformedMember(const BackupResponse& cluster) {
  const auto& members = cluster.members();
  const auto rank = [](const MemberBackups& member) {
    return std::tuple(!member.target().empty(), ReachesTarget(member), member.holds_lease(),
                      member.lease_holder_id() != 0, member.obstacle().empty());
  };
  const auto best = std::ranges::max_element(members, {}, rank);
  return best == members.end() || best->target().empty() ? nullptr : &*best;
}

const MemberBackups* LeaseHolderOf(const BackupResponse& cluster) {
  const auto best =
      std::ranges::max_element(cluster.members(), {}, [](const MemberBackups& member) {
        return std::pair(member.holds_lease(), ReachesTarget(member));
      });
  return best == cluster.members().end() || !best->holds_lease() ? nullptr : &*best;
}

const BackupLineage& CurrentLineage(const BackupListing& listing) {
  const auto current = std::ranges::find(listing.histories(), true, &BackupLineage::current);
  return current == listing.histories().end() ? BackupLineage::default_instance() : *current;
}

std::string BackupErrorText(const MemberBackups& member, const BackupError& error) {
  return fmt::format("{} failed to {} {}: {}", member.name(),
                     error.step() == "backup" ? "make a backup"
                     : error.step() == "log"  ? "update the target"
                                              : "delete old backups",
                     AgoText(error.time_ms(), member.time_ms()), error.message());
}

std::string AgoText(int64_t then_ms, int64_t now_ms) {
  return SpanText(std::max<int64_t>(now_ms - then_ms, 0) / 1000) + " ago";
}

}  // namespace mainstay::cmd
