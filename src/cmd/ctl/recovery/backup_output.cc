#include "cmd/ctl/recovery/backup_output.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <tuple>

#include "backup/format/retention.h"
#include "cmd/cli/table.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/health/doctor_checks.h"

namespace mainstay::cli {
namespace {

using BackupMembers = google::protobuf::RepeatedPtrField<MemberBackups>;
using RestorableSpans = google::protobuf::RepeatedPtrField<RestorableSpan>;

// The archived WAL may lag by this much plus two intervals, as in the alert MainstayBackupLogBehind.
constexpr int64_t kArchiveGraceMs = 60'000;

std::string InstantText(int64_t time_ms) {
  return TimeText(std::chrono::milliseconds(time_ms));
}

std::string AgoText(int64_t then_ms, int64_t now_ms) {
  return SpanText(std::max<int64_t>(now_ms - then_ms, 0) / 1000) + " ago";
}

// Returns "LABEL: TEXT" for each line, with the texts aligned and wrapped.
std::string RenderWrappedSummary(const SummaryLines& lines) {
  size_t indent = 0;
  for (const auto& [label, text] : lines) {
    indent = std::max(indent, label.size() + 2);
  }
  std::string out;
  for (const auto& [label, text] : lines) {
    out += fmt::format("{:<{}}", label.empty() ? "" : std::string(label) + ":", indent);
    AppendWrapped(text, indent, out);
  }
  return out;
}

std::string BackupErrorText(const MemberBackups& member, const BackupError& error) {
  return fmt::format("{} failed to {} {}: {}", member.name(),
                     error.step() == "backup" ? "make a backup"
                     : error.step() == "log"  ? "update the target"
                                              : "delete old backups",
                     AgoText(error.time_ms(), member.time_ms()), error.message());
}

std::string AdvisedErrorText(const MemberBackups& member, const BackupError& error) {
  return BackupErrorText(member, error) + (error.advice().empty() ? "" : "; " + error.advice());
}

const MemberBackups* BestInformedOf(const BackupMembers& members) {
  const auto rank = [](const MemberBackups& member) {
    return std::tuple(!member.target().empty(), FindBackupError(member, "log") == nullptr,
                      member.holds_lease(), member.obstacle().empty());
  };
  const auto best = std::ranges::max_element(members, {}, rank);
  return best == members.end() || best->target().empty() ? nullptr : &*best;
}

// Returns the holder of the backup lease, or null. A member that cannot reach the target does not
// notice that it has lost the lease, so a holder that reaches the target takes precedence.
const MemberBackups* LeaseHolderOf(const BackupMembers& members) {
  const auto best = std::ranges::max_element(members, {}, [](const MemberBackups& member) {
    return std::pair(member.holds_lease(), FindBackupError(member, "log") == nullptr);
  });
  return best == members.end() || !best->holds_lease() ? nullptr : &*best;
}

void JudgeMember(const MemberBackups& member,
                 const MemberBackups& holder,
                 BackupStatusReport& report) {
  const bool writes = &member == &holder;
  for (const BackupError& error : member.errors()) {
    if (!error.resolved()) {
      *(writes && error.step() != "prune" ? report.add_problems() : report.add_warnings()) =
          AdvisedErrorText(member, error);
    }
  }
  if (!member.obstacle().empty()) {
    *(writes ? report.add_problems() : report.add_warnings()) =
        fmt::format("{} cannot make a backup: {}", member.name(), member.obstacle());
  }
  if (member.target().empty()) {
    report.add_warnings(member.name() + " has no --backup-to, so it cannot take over the backups");
  } else if (member.target() != holder.target()) {
    report.add_warnings(fmt::format("{} has another target, {}", member.name(), member.target()));
  }
}

void JudgeArchiveLag(const MemberBackups& holder, BackupStatusReport& report) {
  if (!holder.archives_wal()) {
    return;
  }
  if (holder.archived_ms() == 0) {
    report.add_problems(holder.name() + " has not yet archived the WAL up to the newest write");
  } else if (holder.time_ms() - holder.archived_ms() >
             kArchiveGraceMs + 2 * holder.log_interval_ms()) {
    report.add_problems("the archived WAL was last complete " +
                        AgoText(holder.archived_ms(), holder.time_ms()));
  }
}

// Judges what is on the target. `reader` is the member that has read it.
void JudgeListing(const BackupListing& listing,
                  const MemberBackups& reader,
                  BackupStatusReport& report) {
  const auto current = std::ranges::find(listing.histories(), true, &BackupLineage::current);
  const BackupLineage& lineage =
      current == listing.histories().end() ? BackupLineage::default_instance() : *current;
  if (!lineage.problem().empty()) {
    if (lineage.backups().empty()) {
      return report.add_problems("the backups cannot be listed: " + lineage.problem());
    }
    report.add_problems(lineage.problem());
  }
  *report.mutable_spans() = lineage.spans();
  report.clear_last_backup();
  for (const BackupInfo& backup : lineage.backups()) {
    if (backup.problem().empty()) {
      *report.mutable_last_backup() = backup;
    }
  }
  if (lineage.backups().empty()) {
    return report.add_problems("the target has no backup of this cluster");
  }
  const BackupInfo& newest = *lineage.backups().rbegin();
  if (!newest.problem().empty()) {
    return report.add_problems("the newest backup is unreadable: " + newest.problem());
  }
  if (const auto unreadable = std::ranges::count_if(
          lineage.backups(), [](const BackupInfo& one) { return !one.problem().empty(); })) {
    report.add_warnings(fmt::format("older backups are unreadable ({} of {}); see `backup list`",
                                    unreadable, lineage.backups_size()));
  }
  if ((listing.time_ms() - newest.time_ms()) / 1000 >
      BackupOverdueSeconds(reader.interval_ms() / 1000)) {
    report.add_problems(fmt::format("the newest backup was made {}, but one is due every {}",
                                    AgoText(newest.time_ms(), listing.time_ms()),
                                    SpanText(reader.interval_ms() / 1000)));
  }
  // The member reported its position before the target was listed, so the target must have it.
  if (newest.log_revision() < reader.archived_revision()) {
    report.add_problems(fmt::format(
        "the archived WAL has a gap: a restore reaches only revision {} of {}; run `backup now`",
        newest.log_revision(), reader.archived_revision()));
  }
}

std::string RevisionRange(int64_t from, int64_t to) {
  return from == to ? std::to_string(from) : fmt::format("{} to {}", from, to);
}

// Returns a row for each span and for each gap. A run of full backups without WAL becomes one row.
TableRows SpanRows(const RestorableSpans& spans) {
  const auto is_point = [](const RestorableSpan& span) { return span.from_ms() == span.to_ms(); };
  TableRows rows;
  for (auto first = spans.begin(); first != spans.end();) {
    const auto end =
        is_point(*first) ? std::find_if_not(first, spans.end(), is_point) : std::next(first);
    const RestorableSpan& last = *std::prev(end);
    if (first != spans.begin()) {
      rows.push_back({"nothing (gap)", InstantText(std::prev(first)->to_ms()),
                      InstantText(first->from_ms()), "-"});
    }
    rows.push_back({is_point(*first) ? "only " + Counted(end - first, "full backup") : "any moment",
                    InstantText(first->from_ms()), InstantText(last.to_ms()),
                    RevisionRange(first->from_revision(), last.to_revision())});
    first = end;
  }
  return rows;
}

std::string LastErrorText(const BackupMembers& members) {
  std::string text = "none since the members started";
  int64_t newest = 0;
  for (const MemberBackups& member : members) {
    for (const BackupError& error : member.errors()) {
      if (error.time_ms() > newest) {
        newest = error.time_ms();
        text = error.resolved()
                   ? "resolved; " + BackupErrorText(member, error)
                   : AgoText(newest, member.time_ms()) + " on " + member.name() + "; see below";
      }
    }
  }
  return text;
}

std::string NextBackupText(const MemberBackups& holder) {
  if (holder.running_since_ms() != 0) {
    return "one began " + AgoText(holder.running_since_ms(), holder.time_ms());
  }
  return fmt::format(
      "in {}; one is due every {}",
      SpanText(std::max<int64_t>(holder.next_backup_ms() - holder.time_ms(), 0) / 1000),
      SpanText(holder.interval_ms() / 1000));
}

std::string ArchiveText(const MemberBackups& holder) {
  if (!holder.archives_wal()) {
    return "off (--backup-keep-log=0)";
  }
  return holder.archived_ms() == 0 ? "catching up"
                                   : fmt::format("complete as of {}, at revision {}",
                                                 AgoText(holder.archived_ms(), holder.time_ms()),
                                                 holder.archived_revision());
}

// Returns the heading for what `member`, or mainstayctl if it is empty, has found on `target`.
std::string TargetHeading(std::string_view verb, const std::string& member, std::string target) {
  const std::string by = fmt::format("{} by", verb);
  return RenderWrappedSummary(
      {{by, member.empty() ? "this machine, not the cluster" : "member " + member},
       {"Target", std::move(target)}});
}

}  // namespace

const BackupError* FindBackupError(const MemberBackups& member, std::string_view step) {
  const auto found = std::ranges::find(member.errors(), step, &BackupError::step);
  return found == member.errors().end() || found->resolved() ? nullptr : &*found;
}

const MemberBackups* BestInformedMember(const BackupResponse& cluster) {
  return BestInformedOf(cluster.members());
}

std::vector<std::string> ExplainMissingWriter(const BackupResponse& cluster) {
  std::vector<std::string> reasons;
  for (const MemberBackups& member : cluster.members()) {
    if (const BackupError* const error = FindBackupError(member, "log")) {
      reasons.push_back(AdvisedErrorText(member, *error));
    } else if (!member.obstacle().empty()) {
      reasons.push_back(
          fmt::format("{} cannot make a backup: {}", member.name(), member.obstacle()));
    }
  }
  const MemberBackups* const informed = BestInformedMember(cluster);
  if (informed != nullptr && informed->lease_holder_id() != 0 &&
      std::ranges::count(cluster.members(), informed->lease_holder_id(), &MemberBackups::id) == 0) {
    for (const MissingMember& member : cluster.missing()) {
      reasons.push_back(
          fmt::format("{} may hold the backup lease, and {}", member.name(), member.reason()));
    }
  }
  return reasons;
}

BackupStatusReport JudgeBackups(const BackupResponse& cluster,
                                const StatusOr<BackupListing>& listing) {
  BackupStatusReport report;
  *report.mutable_members() = cluster.members();
  *report.mutable_missing() = cluster.missing();
  if (const MemberBackups* const holder = LeaseHolderOf(cluster.members())) {
    report.set_lease_holder(holder->name());
    if (holder->has_last_backup()) {
      *report.mutable_last_backup() = holder->last_backup();
    }
    for (const MemberBackups& member : cluster.members()) {
      JudgeMember(member, *holder, report);
    }
    JudgeArchiveLag(*holder, report);
  } else {
    report.add_problems("no responding member holds the backup lease");
    for (const std::string& reason : ExplainMissingWriter(cluster)) {
      report.add_problems(reason);
    }
  }
  if (listing.ok()) {
    JudgeListing(*listing, *BestInformedMember(cluster), report);
  } else {
    report.add_problems(
        fmt::format("what can be restored is unknown: {}", Message(listing.status())));
  }
  report.set_verdict(!report.problems().empty()   ? "failure"
                     : !report.warnings().empty() ? "warning"
                                                  : "ok");
  return report;
}

std::string RenderBackupStatus(const Session& session, const BackupStatusReport& report) {
  const MemberBackups* const holder = LeaseHolderOf(report.members());
  const MemberBackups& informed = holder != nullptr ? *holder : *BestInformedOf(report.members());
  const BackupInfo& last = report.last_backup();
  SummaryLines lines = {
      {"Backups", report.verdict() == "failure" ? "FAILURE" : report.verdict()},
      {"Target", informed.target() + (informed.encrypted() ? " (encrypted)" : " (not encrypted)")},
      {"Lease holder", holder != nullptr ? holder->name() : "none"},
      {"Last backup", report.has_last_backup() ? last.name() : "none known"}};
  if (report.has_last_backup()) {
    lines.emplace_back(
        "", fmt::format("{}, revision {}, {}", AgoText(last.time_ms(), informed.time_ms()),
                        last.revision(), SizeText(last.size_bytes())));
  }
  if (holder != nullptr) {
    lines.emplace_back("Next backup", NextBackupText(*holder));
    lines.emplace_back("Archived WAL", ArchiveText(*holder));
  }
  lines.emplace_back("Last error", LastErrorText(report.members()));
  SummaryLines findings;
  for (const std::string& problem : report.problems()) {
    findings.emplace_back("Problem", problem);
  }
  for (const std::string& warning : report.warnings()) {
    findings.emplace_back("Warning", warning);
  }
  std::string text = RenderWrappedSummary(lines);
  for (const std::string& part :
       {RenderRows(session, {"restorable", "from", "to", "revisions"}, SpanRows(report.spans())),
        RenderWrappedSummary(findings), RenderMissing(report.missing())}) {
    text += part.empty() ? "" : "\n" + part;
  }
  return text;
}

std::string RenderNewBackup(const BackupInfo& backup, const MemberBackups& member) {
  return RenderWrappedSummary(
      {{"Backup", backup.name()},
       {"Revision", std::to_string(backup.revision())},
       {"Size", SizeText(backup.size_bytes()) + ", " + Counted(backup.keys(), "key")},
       {"Verified", "by " + member.name() + ", on " + member.target()},
       {"Kept", fmt::format("at least {} days, or until {} more backups have been requested",
                            backup::kRequestedBackupAge.count(), backup::kRequestedBackupsMax)}});
}

std::string RenderBackupListing(const Session& session, const BackupListing& listing) {
  const std::vector<std::string> head = {"name", "age", "revision", "keys", "size", "note"};
  std::string text = TargetHeading("Read", listing.member(), listing.target());
  for (const BackupLineage& lineage : listing.histories()) {
    TableRows rows;
    SummaryLines problems;
    if (!lineage.problem().empty()) {
      problems.emplace_back("Problem", lineage.problem());
    }
    for (const BackupInfo& backup : lineage.backups()) {
      const bool readable = backup.problem().empty();
      rows.push_back({backup.name(),
                      SpanText(std::max<int64_t>(listing.time_ms() - backup.time_ms(), 0) / 1000),
                      std::to_string(backup.revision()),
                      readable ? std::to_string(backup.keys()) : "-",
                      readable ? SizeText(backup.size_bytes()) : "-",
                      !readable            ? "unreadable"
                      : backup.requested() ? "requested"
                                           : "-"});
      if (!readable) {
        problems.emplace_back("Problem", backup.problem());
      }
    }
    text += "\n" + RenderWrappedSummary({{lineage.current() ? "Current lineage" : "Lineage",
                                          lineage.description()}});
    // A name must never be shortened, because the operator copies it.
    text += rows.empty() || session.printer().format() == Format::kTable
                ? RenderRows(session, head, rows)
                : RenderColumns(head, rows);
    text += RenderWrappedSummary(problems);
  }
  return listing.histories().empty() ? text + "\nThe target has no backup.\n" : text;
}

std::string RenderBackupCheck(const BackupCheckReport& report) {
  std::string text;
  for (const BackupCheckResult& result : report.results()) {
    text += TargetHeading("Tested", result.member(), result.target()) +
            RenderFindings(result.report()) + "\n";
  }
  return text + RenderMissing(report.missing()) +
         (report.verdict() == "failure" ? "The check has failed.\n"
          : report.verdict() == "ok"    ? "All tests have passed.\n"
                                        : "No test has failed, but see the remarks above.\n");
}

}  // namespace mainstay::cli
